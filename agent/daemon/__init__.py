"""The long-running process: builds the clients from the settings, then runs the loop and the HTTP server."""
