"""v3: the services of etcd's v3 API, from message to message.

    methods = services.methods_of(backend, loop)      # by path, for `http.grpc.server.Grpc`

Each service is a module (`kv`, `watch`, `lease`, …) with a function that returns its methods;
`services` is the table of all.  What they need of the member stands in `backend.Backend`, and
`own_member.OwnMember` is that for a member of this program.  A call is answered where it is taken
or by whoever has what it waits for: no task, future or timer is made for one.  What needs more than
a slice of a turn of the loop shares `scheduler` with all others.
"""
