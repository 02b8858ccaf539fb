"""The command line: one module for each command. `main` parses the arguments and turns errors into exit codes."""
