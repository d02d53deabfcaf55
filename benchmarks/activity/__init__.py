"""Activity benchmarks: `etcdctl top`, rate limits, and the cost of accounting and of the console.

`runner` maps each case of `--activity` to a function that takes the storage benchmarks' `Bench`.
The end-to-end tests of these features use `traffic` too.
"""
