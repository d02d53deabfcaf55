"""Describes why an S3 request failed.

The texts of boto3's errors are never shown. They can quote a request header with its session token,
a URL with its password, or the output of a credential helper. Errors are recognized by class name,
so that this module also works when the import of boto3 has failed.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from etcdpy.base.os_errors import reason_of

MISSING: Final = "NoSuchKey"
_SHOWN_CHARACTERS_MAX: Final = 200

_KEYS: Final = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
_CREDENTIAL_CODES: Final = {
    "AccessDenied": "access is denied: check the permissions of the credentials",
    "InvalidAccessKeyId": "the server does not know the access key: check AWS_ACCESS_KEY_ID",
    "SignatureDoesNotMatch": "the server rejected the signature: check AWS_SECRET_ACCESS_KEY",
    "ExpiredToken": "the session token has expired",
    "InvalidToken": "the server rejected the session token: check AWS_SESSION_TOKEN",
}
_CODES: Final = _CREDENTIAL_CODES | {
    "NoSuchBucket": "the bucket does not exist",
    "AuthorizationHeaderMalformed": "the region or access key is wrong: check AWS_REGION",
    "PermanentRedirect": "the bucket is in another region: set AWS_REGION",
    "RequestTimeTooSkewed": "this machine's clock differs too much from the server's",
}
_CLASSES: Final = {
    "NoCredentialsError": f"no credentials were found: set {_KEYS}",
    "PartialCredentialsError": f"the credentials are incomplete: set both {_KEYS}",
    "CredentialRetrievalError": "the configured source of credentials failed",
    "ProfileNotFound": "the profile in AWS_PROFILE does not exist",
    "ConfigParseError": "the AWS config or credentials file is malformed",
    "InvalidRegionError": "the region is malformed: check AWS_REGION",
    "ParamValidationError": "the bucket name or prefix is not valid",
    "ConnectTimeoutError": "cannot connect to {server}: timed out",
    "EndpointConnectionError": "cannot connect to {server}",
    "ProxyConnectionError": "cannot connect to the proxy for {server}",
    "SSLError": "TLS with {server} failed (AWS_CA_BUNDLE sets the trusted CAs)",
    "ReadTimeoutError": "{server} did not respond in time",
    "ConnectionClosedError": "{server} closed the connection",
    "IncompleteReadError": "{server} sent an incomplete response",
    "ResponseStreamingError": "{server} sent an incomplete response",
    "ResponseParserError": "the response of {server} is not an S3 response",
    "HTTPClientError": "the request failed: check the AWS variables for stray line breaks",
    "ImportError": "boto3 cannot be imported: install etcdpy with the s3 extra",
}


def code_of(error: Exception) -> str:
    """Return the error code that the server sent, or an empty string."""
    return _response_of(error).get("Code", "")


def may_need_new_credentials(error: Exception) -> bool:
    """Return whether looking up the credentials again could help."""
    return code_of(error) in _CREDENTIAL_CODES or type(error).__name__ == "NoCredentialsError"


def describe(error: Exception, endpoint: str) -> str:
    """Return the cause of an error. `endpoint` is empty if no client could be created."""
    if response := _response_of(error):
        return describe_response(response)
    names = [kind.__name__ for kind in type(error).__mro__]
    fallback = f"{names[0]} in the S3 library: check AWS_ENDPOINT_URL and the other AWS variables"
    text = next((_CLASSES[name] for name in names if name in _CLASSES), fallback)
    server = endpoint.rpartition("@")[2] or "the server"
    reasons = [
        reason_of(cause) for cause in _causes(error) if isinstance(cause, OSError) and cause.errno
    ]
    return ": ".join([text.format(server=server), *reasons[-1:]])


def describe_response(response: Mapping[str, str]) -> str:
    """Return the cause for the `Code` and `Message` that a server sent."""
    code = response.get("Code", "")
    if code in _CODES:
        return f"{_CODES[code]} ({code})"
    text = " ".join(f"{code} {response.get('Message') or ''}".split())
    return f"the server responded with {text[:_SHOWN_CHARACTERS_MAX]}"


def _response_of(error: Exception) -> Mapping[str, str]:
    response = getattr(error, "response", None)
    return response.get("Error", {}) if isinstance(response, dict) else {}


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__context__
