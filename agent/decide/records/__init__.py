"""A bucket whose records are lost or invalid: restarts without them, and the plans that write them anew."""
