"""Settings: what an operator can write, and how it becomes one checked `config.Config`.

`flags` lists the settings, `kinds` says what one is and how its text is read; `config` puts the
lists together and holds the rules between settings; `sources` reads the command line and the
environment, `yaml_file` a file, with `yaml_encoding` and `yaml_nodes` below it.  `--help`,
`config.example.yml` and the table in docs/configuration.md come from these lists or are tested
against them.  Only the top of the house reads a `Config`: the parts get the values that they need.
"""
