"""The cost of single steps inside a member. Run each as `python -m benchmarks.steps.NAME`."""
