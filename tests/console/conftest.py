from tests.console.browser import chromium, page, pages  # noqa: F401
