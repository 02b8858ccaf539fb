"""Rules that direct clients to serving members: DNS records, target groups and readiness."""
