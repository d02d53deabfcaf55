"""Configuration: turns flags, environment variables or a YAML file into a validated `Config`.

`flags` defines the settings as pydantic fields, with the types in `definitions`. `config` combines
them into one model. `sources` reads the command line and the environment, and `yaml_file` reads a
file with the help of `yaml_encoding` and `yaml_nodes`. `ignored_settings` stops a member that would
run without a setting that it was given.

`--help`, `config.schema.json`, `config.example.yml` and the reference's tables are generated from
the model. Only the top layers read a `Config`; lower components are passed the values that
they need.
"""
