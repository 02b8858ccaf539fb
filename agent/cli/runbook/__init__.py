"""`runbook`: prints and searches the installed manual."""
