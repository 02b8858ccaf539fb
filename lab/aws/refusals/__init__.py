"""Makes moto as strict and as slow as AWS, for each of `lab.refusals` that is switched on."""
