"""grpc: `etcdpy grpc-proxy start`, which serves the v3 API out of the members of a cluster.

The main objects are the services, and the server that has them:

    cluster = Namespace(AsyncChannel(endpoints), b"prefix/")
    methods = services.methods_of(Shared(cluster), registry)
    server.GrpcProxy(Grpc(methods), ...)

`members` makes each call at a member that answers.  `passing` hands on what is nobody's but the
caller's; `kv` keeps answers to reads, `watch` and `keep_alives` make one watch and one renewal out
of many, `cluster` says who the proxies are.  `namespace` and `ordering` can stand between all of
these and the members.  No keys are kept here but in that memory of answers.
"""
