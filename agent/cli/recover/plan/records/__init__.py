"""Plans the records that `recover` writes anew when those in the bucket are lost or invalid. Pure."""
