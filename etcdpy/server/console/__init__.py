"""The web console, which a member serves under `/ui` with `--enable-console`.

`site.Site` serves the files in `static/` behind `guard.Guard`, for members and for `etcdpy play`.
`member.Console` adds a member's API routes. The console has no permissions or sessions of its own:
every call carries the client's credentials, and is authorized by the API that it is passed to.
A member imports this package only if the console is enabled.

The page is ES modules without a build step, on unmodified libraries in `static/vendor/`, where
`manifest.json` lists their versions and hashes. It decodes Kubernetes objects in the browser, so
that a large value never blocks a member. etcdctl has the same decoder in Python, and a test
compares their output.
"""
