"""The rules that place a test."""

import pytest

from tools.suites.tiers import Case, Tier, suite_of, tiers_of


def placed(*cases, named=()):
    return " ".join(each.name.lower() for each in tiers_of(cases, named))


def case(folder, function="test_it", **facts):
    return Case(f"tests/{folder}/test_file.py", function, **facts)


@pytest.mark.parametrize(
    ("each", "first_and_second"),
    [
        (case("decide"), "change change"),
        (case("a_new_folder"), "change change"),
        (case("simulation"), "change release"),
        (case("etcd/files", marks=["etcd"]), "change push"),
        (case("aws", arguments=["moto_port"]), "change push"),
        (case("cli", marks=["etcd"]), "push push"),
        (case("model", marks=["hypothesis"]), "push push"),
        (case("etcd", marks=["etcd", "root"]), "push push"),
        (case("cli", marks=["skipif"]), "push push"),
        (case("settings", arguments=["release"]), "push push"),
        (case("delivery"), "push push"),
        (case("end_to_end", marks=["lab", "root"]), "release night"),
        (case("lab", marks=["lab"]), "night night"),
        (case("delivery", marks=["delivery"]), "night night"),
    ],
)
def test_a_test_without_a_mark_is_placed_by_its_kind(each, first_and_second):
    assert placed(each, each) == first_and_second


def test_the_next_test_stands_for_a_file_whose_first_is_marked_for_later():
    assert placed(case("simulation", asks_for=Tier.NIGHT), case("simulation")) == "night change"


@pytest.mark.parametrize("tier", ["push", "release"])
def test_a_test_that_is_marked_for_earlier_stands_for_its_feature(tier):
    plain, marked = (case("end_to_end", marks=["lab"], asks_for=each) for each in (None, Tier.parse(tier)))
    assert placed(plain, marked) == f"night {tier}"


def test_a_test_with_values_does_not_stand_for_a_feature():
    assert placed(case("end_to_end"), case("end_to_end", marks=["lab"])) == "change release"


def test_a_push_runs_what_mutants_name_but_not_its_further_seeds():
    cases = (*(case("simulation", name) for name in "abc"), case("simulation", "c", asks_for=Tier.NIGHT))
    assert placed(*cases, named={"a", "c"}) == "change release push night"
    assert placed(*cases, named={cases[0].file}) == "change push push night"


@pytest.mark.parametrize(
    ("each", "suite"),
    [
        (case("etcd", marks=["etcd", "every_line"]), "scenarios"),
        (case("end_to_end", marks=["lab"]), "features"),
        (case("arm64", marks=["lab"]), "arm64"),
        (case("end_to_end", marks=["lab", "every_line"]), "versions"),
        (case("end_to_end", marks=["lab"], arguments=["release"]), "versions"),
        (Case("tests/end_to_end/test_whole_life.py", "test_it", ["lab"]), "versions"),
        (Case("tests/delivery/test_terraform_upgrade.py", "test_it", ["delivery"]), "terraform"),
        (case("delivery", marks=["delivery"]), "delivery"),
        (case("clients", marks=["clients"]), "clients"),
    ],
)
def test_the_suite_follows_from_what_a_test_needs(each, suite):
    assert suite_of(each) == suite
