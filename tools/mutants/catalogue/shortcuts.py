"""What the S3 client remembers from one request to the next."""

from tools.mutants.mutant import Mutant, never, replaces

MUTANTS = (
    Mutant(
        "endpoint-is-remembered-after-a-redirect",
        "A bucket in another region cannot be read.",
        "test_a_redirect_is_followed_and_remembered",
        never("RememberedEndpoints.__call__", "self._was_redirected"),
    ),
    Mutant(
        "endpoint-of-another-bucket",
        "A read of another site's bucket gets the objects of this one.",
        "test_the_requests_and_responses_are_those_of_plain_botocore",
        replaces("RememberedEndpoints.__call__", "call_args.get('Bucket')", "None"),
    ),
)
