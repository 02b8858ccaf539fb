"""The commands `deploy/image` and `deploy/trial`: a thin layer over Packer, Terraform and the AWS CLI.

They use only the standard library of Python, so that they start in a fresh clone, and can say what the machine lacks.
"""
