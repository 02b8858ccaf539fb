"""What an agent says, for a reader on another machine."""

import pytest

from agent.summary.display.remote_wording import Reader

READER = Reader(("--cluster", "prod", "--profile", "my team"), ("--region", "eu-west-1"))


@pytest.mark.parametrize(
    ("said", "read"),
    [
        ("this instance's disk is full here.", "that instance's disk is full there."),
        ("the local etcd knows no leader", "its etcd knows no leader"),
        ("a read through the local one", "a read through its own"),
        ("somewhere in /here/, or here-1", None),
        ("run `etcd-asg-agent hold off`: x", "run `etcd-asg-agent hold off --cluster prod --profile 'my team'`: x"),
        ("run `etcd-asg-agent doctor` on i-a", None),
        ("run `etcd-asg-agent doctor` here", "run `etcd-asg-agent doctor` there"),
        ("see `etcd-asg-agent runbook corruption`", None),
        ("use `aws ec2 terminate-instances`", "use `aws --region eu-west-1 ec2 terminate-instances`"),
        ("aws s3api a | xargs aws s3api b", "aws --region eu-west-1 s3api a | xargs aws --region eu-west-1 s3api b"),
    ],
)
def test_texts(said, read) -> None:
    assert READER.text(said) == (read or said)


def test_what_a_person_wrote_stays() -> None:
    assert READER.text("held here: stop here, this instance", ["", "t", "stop here"]) == (
        "held there: stop here, that instance"
    )


def test_only_a_step_that_names_no_instance_gets_the_options() -> None:
    steps = [
        {"command": ["etcd-asg-agent", "recover"], "instances": []},
        {"command": ["etcd-asg-agent", "snapshot", "take"], "instances": ["i-a"]},
        {"command": ["aws", "autoscaling", "resume-processes"], "instances": []},
        {"command": [], "instances": []},
    ]
    found = READER.summary({"problems": [{"advice": steps}]})["problems"][0]["advice"]
    assert [" ".join(each["command"]) for each in found] == [
        "etcd-asg-agent recover --cluster prod --profile my team",
        "etcd-asg-agent snapshot take",
        "aws autoscaling resume-processes --region eu-west-1",
        "",
    ]
