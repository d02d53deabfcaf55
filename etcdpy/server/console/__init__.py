"""The web console, which a member serves under `/ui` with `--enable-console`.

`site.Site` serves the files in `static/` behind `guard.Guard`, for members and for `etcdpy play`.
`member.Console` adds a member's API routes. The console has no permissions or sessions of its own:
every call carries the client's credentials, and is authorized by the API that it is passed to.
A member imports this package only if the console is enabled.
"""
