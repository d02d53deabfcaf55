"""A member's start: whether it resumes, founds a cluster, joins one, restores, waits or exits.

Pure functions hold the rules. Read them after `evidence`, which defines their terms:

    decision.decide(settings, evidence)      ->  a `Decision`, such as Resume, Found or Wait
    founding.judge_claims(settings, claims)  ->  Admit | Await
    dials.judge_dial(dial, own)              ->  IGNORE | LEARN | REJECT_START | SUSPEND
    rivals.judge_rivals(neighbourhood)       ->  Serve | Hold | Stop

`loop.Starter` is the only caller of `decide`. It gathers the evidence, and acts on the verdict:

    directory     what the data directory holds, and which errors a repair can cure
    flags         the members that the flags or discovery list, and whether this one has run before
    former_peers  with --force-new-cluster, whether another member has been forced first
    joiner        with --auto-repair or --join, the peers' responses to a join request
    backup        whether --backup-url has a backup, and its restore
    waiting       repeats the decision, while `/livez` passes and `/readyz` gives the reason

Found and Join create an empty *store*, which neither votes nor serves until it is *admitted*
(`member.admission`). It claims its member ID from the other members, and waits without a limit:

- A new cluster needs all of its initial members, each without data. With --join, `decide` has
  checked that before any store was created, so the admission asks only a majority again. Only
  --if-empty=new lets a majority found a cluster without the others.
- A store in a running cluster needs a majority of the other voters. An initial member that was
  present at the founding needs only a majority that includes itself.
- The only initial member admits itself, after listening for 1.2 seconds for former peers. An
  embedded member, or one with the default peer URL, does not listen.

If a member knows that ID from another store, or `judge_dial` rejects the start, the store is
discarded. The member then exits, or with --auto-repair starts again with `Loss.EMPTY`.

A member that is alone in its cluster then serves only while `judge_rivals` allows it
(`member.other_clusters`).

Nothing here may discard or hide an acknowledged write. Silence proves nothing, so a member without
proof waits and says why.
"""
