"""Run each story in the simulation, which checks its guarantees at every step, and test the parser."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.simulation.scenes.scenarios import seeds
from tests.simulation.simulator.sim import Sim
from tests.stories.reader import Story, Unread, read
from tests.stories.verbs import HAPPENS, HOLDS, Stage

HERE = Path(__file__).parent
STORIES = sorted(HERE.glob("*.txt"))


def tell(story: Story, stage: Stage) -> None:
    understood = [(HOLDS if step.word == "then" else HAPPENS).understand(step) for step in story.steps]
    for step, happens in zip(story.steps, understood, strict=True):
        try:
            happens(stage)
        except (AssertionError, Unread) as broken:
            broken.add_note(f"{step.where}: {step.word} {step.sentence}")
            raise


@pytest.mark.parametrize("seed", seeds(1))
@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
def test_the_story_holds(begin: Callable[..., Sim], path: Path, seed: int) -> None:
    tell(read(path), Stage(begin, seed))


# ---- the reader


def written(folder: Path, *lines: str) -> Story:
    path = folder / "a-story.txt"
    path.write_text("\n".join(lines))
    return read(path)


HEADING = ("It holds.", "", "(they fail at it)", "")


def test_a_story_has_a_heading_and_steps(tmp_path: Path) -> None:
    story = written(tmp_path, *HEADING, "given a cluster of one", "then the cluster is whole")
    assert (story.name, story.holds, story.neighbour) == ("a-story", "It holds.", "they fail at it")
    assert [(each.where, each.word) for each in story.steps] == [("a-story.txt:5", "given"), ("a-story.txt:6", "then")]


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        (("given a cluster of one", "then the cluster is whole"), "a-story.txt:1: a story begins with a guarantee"),
        ((*HEADING, "given a cluster of one", "the cluster is whole"), "a-story.txt:6: a step begins with given, when"),
        ((*HEADING, "given a cluster of one"), "a-story.txt: a story ends with a then"),
    ],
)
def test_a_malformed_story_is_refused(tmp_path: Path, lines: tuple[str, ...], said: str) -> None:
    with pytest.raises(Unread, match=re.escape(said)):
        written(tmp_path, *lines)


def test_an_unknown_sentence_is_refused_before_anything_happens(begin: Callable[..., Sim], tmp_path: Path) -> None:
    story = written(tmp_path, *HEADING, "given a cluster of one", "when pigs fly", "then the cluster is whole")
    stage = Stage(begin, 0)
    with pytest.raises(Unread, match=r"a-story.txt:6: unknown sentence: when pigs fly") as refused:
        tell(story, stage)
    assert all(f"  when {each}" in str(refused.value) for each in HAPPENS.known)
    assert stage.newcomers == []


def test_unknown_instances_are_refused(begin: Callable[..., Sim], tmp_path: Path) -> None:
    story = written(
        tmp_path, *HEADING, "given a cluster of one", "when the cat is stopped", "then the cluster is whole"
    )
    with pytest.raises(Unread, match=r"unknown instances 'the cat'; known: it, they") as refused:
        tell(story, Stage(begin, 0))
    assert refused.value.__notes__ == ["a-story.txt:6: when the cat is stopped"]


@pytest.mark.parametrize("untrue", ["generation 2 is the newest", "three members vote", "no instance has started etcd"])
def test_a_false_assertion_fails_with_its_line(begin: Callable[..., Sim], tmp_path: Path, untrue: str) -> None:
    story = written(tmp_path, *HEADING, "given a cluster of one", f"then {untrue}")
    with pytest.raises(AssertionError) as failed:
        tell(story, Stage(begin, 0))
    assert failed.value.__notes__ == [f"a-story.txt:6: then {untrue}"]


def test_every_sentence_is_used_by_a_story() -> None:
    steps = [step for path in STORIES for step in read(path).steps]
    for vocabulary, words in ((HAPPENS, ("given", "when")), (HOLDS, ("then",))):
        sentences = [step.sentence for step in steps if step.word in words]
        unused = [
            known for known, (pattern, _) in vocabulary.known.items() if not any(map(pattern.fullmatch, sentences))
        ]
        assert unused == []
