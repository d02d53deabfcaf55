"""Reads settings from flags or from a configuration file."""

from etcdpy.server.settings import sources, yaml_file


def from_flags(*flags, **environ):
    line = sources.read_command_line(flags)
    sources.read_environment(line, environ)
    return sources.values_of_command_line(line)


def from_file(tmp_path, text):
    path = tmp_path / "etcd.yml"
    path.write_text(text)
    return yaml_file.values_of_file(str(path))
