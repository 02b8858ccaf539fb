"""The data model: frozen values with units. Nothing here reads a clock, a disk or the network."""
