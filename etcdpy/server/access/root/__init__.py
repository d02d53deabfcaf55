"""Root's password, which `--root-password-file` makes the same in both APIs.

Each API stores its own hash, so setting the password takes two log entries. `accounts` has the two
writes. A member can crash between them, and other members can propose theirs meanwhile. There are
three writers, and each needs its own order:

1. `enabling`, at a start, takes v3 and then v2. v3 rejects anonymous commands once it has
   authentication, so a late proposal of another member changes nothing. From then on, only v3's
   root can change v2's users through any member, so no stranger can interfere with v2's steps.
2. `one_root`, for a client's change, takes the other API first. The API that the client has called
   then makes its change as for any user. If that is cut short, the client's login still works, and
   it can repeat the request. It gets a success only if both APIs then have the same hash.
3. `password_file`, for an edit of the file, takes v2 and then v3. Only v2 has a conditional write,
   so its index decides between members with different edits. v3 then gets whichever hash has won.
   If that is cut short, the next start finds v3's hash still outdated, and completes the edit.
"""
