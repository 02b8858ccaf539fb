"""Clients for the AWS APIs. They translate botocore's errors, and every call has a time limit."""
