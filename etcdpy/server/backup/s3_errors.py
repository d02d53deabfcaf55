"""Describes why an S3 request failed.

The texts of boto3's errors are never shown. They can quote a request header with its session token,
a URL with its password, or the output of a credential helper. Errors are recognized by class name,
so that this module also works when the import of boto3 has failed.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from etcdpy.base.go.os_errors import reason_of

MISSING: Final = "NoSuchKey"
#: The HTTP statuses with which compatible servers ask for another attempt.
THROTTLED: Final = (408, 429)
#: Servers have many codes for bad credentials, but only these statuses. 400 is for expired tokens.
_CREDENTIAL_STATUSES: Final = (400, 401, 403)
_SHOWN_CHARACTERS_MAX: Final = 200

_KEYS: Final = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
_CODES: Final = {
    "AccessDenied": "access is denied: check the permissions of the credentials",
    "InvalidAccessKeyId": "the server does not know the access key: check AWS_ACCESS_KEY_ID",
    "SignatureDoesNotMatch": "the server rejected the signature: check AWS_SECRET_ACCESS_KEY",
    "ExpiredToken": "the session token has expired",
    "InvalidToken": "the server rejected the session token: check AWS_SESSION_TOKEN",
    "InvalidTokenId": "the server rejected the session token: check AWS_SESSION_TOKEN",
    "Unauthorized": f"the server rejected the credentials: check {_KEYS}",
    MISSING: "the bucket was not found: AWS_ENDPOINT_URL must not contain the bucket",
    "InvalidObjectState": "the object is in an archive storage class: retrieve it first",
    "413": "the server or a proxy limits the size of requests: raise that limit",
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


def status_of(error: Exception) -> int:
    """Return the HTTP status that the server sent, or 0."""
    response = getattr(error, "response", None)
    metadata = response.get("ResponseMetadata", {}) if isinstance(response, dict) else {}
    return int(metadata.get("HTTPStatusCode", 0))


def may_need_new_credentials(error: Exception) -> bool:
    """Return whether looking up the credentials again could help."""
    return status_of(error) in _CREDENTIAL_STATUSES or type(error).__name__ == "NoCredentialsError"


def may_be_unsupported(error: Exception) -> bool:
    """Return whether the server rejected the request itself, so that a simpler one could work."""
    status = status_of(error)
    return status == 501 or (400 <= status < 500 and status not in THROTTLED)


def describe(error: Exception, endpoint: str) -> str:
    """Return the cause of an error. `endpoint` is empty if no client could be created."""
    if status := status_of(error):
        # The error page of a proxy has no code.
        return describe_response({"Code": str(status), **_response_of(error)})
    names = [kind.__name__ for kind in type(error).__mro__]
    fallback = f"{names[0]} in the S3 library: check AWS_ENDPOINT_URL and the other AWS variables"
    text = next((_CLASSES[name] for name in names if name in _CLASSES), fallback)
    server = endpoint.rpartition("@")[2] or "the server"
    reasons = [
        reason_of(cause) for cause in _causes(error) if isinstance(cause, OSError) and cause.errno
    ]
    description = text.format(server=server)
    return f"{description}: {reasons[-1]}" if reasons else description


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
