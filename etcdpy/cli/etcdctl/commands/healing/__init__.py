"""The commands that explain and resize a cluster that repairs itself. etcd does not have them."""
