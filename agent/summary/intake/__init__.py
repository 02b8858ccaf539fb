"""What the summary takes in: the facts and the lasting faults that an agent extracts from its own rounds."""
