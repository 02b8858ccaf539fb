"""Plans the records that `recover` writes again when those in the bucket are lost or invalid. Pure."""
