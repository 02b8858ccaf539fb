"""`space`: what fills the database, and when it reaches its quota."""
