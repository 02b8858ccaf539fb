"""`tls`: the cluster's certificate authority, and certificates for clients."""
