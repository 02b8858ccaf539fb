"""The command line: a module or folder for each command. `main` parses the arguments and sets the exit code."""
