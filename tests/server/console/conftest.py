from tests.server.console.browser import chromium, page, pages  # noqa: F401
