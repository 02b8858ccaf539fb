"""Plans a manual recovery from the recovery report (`report`) and the request (`choice`). Pure."""
