"""The files in deploy/: linted, and run as plain processes.

The tests read the commands, variables and probes from those files, replacing only paths and
per-member names. Each member is PID 1 in its own network namespace, with no capabilities and a
read-only root file system. These tests are skipped where user namespaces are unavailable. Only
`kubelet/chart.sh` builds the image with a container engine, and it substitutes the base images, so
those are not tested.

The tests of the rendered chart are skipped without `helm` on the PATH. The checks of an upgrade are
rendered against a mock of the API server. Run these tests with both Helm 3 and Helm 4.

The shell scripts run the manual's commands on Debian 13 machines with a real systemd. Each begins
with what it covers, and `machines.sh` has their requirements. CI runs none of them, and tests
`etcdpy install` with a mock of `systemctl`.
"""
