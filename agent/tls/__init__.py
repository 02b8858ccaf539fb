"""The agent's own certificate authority, and the certificates that it issues for this instance."""
