"""How clients reach a lab: its load balancer, its name server, and the status page's address."""
