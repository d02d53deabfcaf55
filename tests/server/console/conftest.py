from tests.server.console.browser import chromium, page, pages  # noqa: F401
from tests.server.console.other_origin import other_origin  # noqa: F401
