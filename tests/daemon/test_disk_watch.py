"""The thread that keeps the data disk tidy."""

from threading import Event

from agent.daemon import disk_watch


class NoPause(Event):
    def wait(self, _timeout):
        return self.is_set()


def test_the_watch_goes_on_after_an_exception(tmp_path):
    """Otherwise etcd.log would never be rotated again, and could fill the disk."""
    stop = NoPause()
    raised = []

    class FailsOnce:
        def disk(self, **_sizes):
            if not raised:
                raise KeyError("a bug")
            stop.set()

    disk_watch.run(tmp_path, FailsOnce(), stop, lambda _, error: raised.append(error))

    assert stop.is_set()
    assert [type(error) for error in raised] == [KeyError]
