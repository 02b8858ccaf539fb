"""Rules that lead clients to serving members: DNS records, target groups and readiness."""
