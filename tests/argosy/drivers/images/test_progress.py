"""The progress of a pull, from the lines of the engine."""

from argosy.drivers.images.pull import PullProgress


def test_only_downloads_count_and_a_repeated_one_starts_over():
    def after(layer, status, **detail):
        progress.add({"id": layer, "status": status, "progressDetail": detail})
        return progress.received, progress.size

    progress = PullProgress()
    assert after("a", "Already exists") == (0, 0)
    assert after("b", "Downloading", current=60, total=100) == (60, 100)
    assert after("b", "Downloading", current=10, total=100) == (10, 100)
    assert after("c", "Downloading", current=5) == (15, 105)
    assert after("b", "Extracting", current=1, total=100) == (105, 105)
