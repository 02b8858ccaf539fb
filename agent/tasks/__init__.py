"""Work that takes longer than a round and runs on a thread: snapshots, restores, restore tests."""
