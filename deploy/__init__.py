"""The commands `deploy/image` and `deploy/trial`: a thin layer over Packer, Terraform and the AWS CLI.

They use only the standard library of Python 3.9, so that they start on any machine and can say what it lacks.
"""
