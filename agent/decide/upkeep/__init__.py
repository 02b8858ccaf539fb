"""Rules for a healthy cluster: snapshots, compaction, defragmentation and certificates."""
