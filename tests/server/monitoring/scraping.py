"""Reads the metrics of a member that runs in this process."""

from prometheus_client.parser import text_string_to_metric_families

from etcdpy.server.member.member import Member


def scrape(member: Member) -> dict[tuple[str, str], float]:
    """Return all samples by name and labels. The parser ends every counter's name in `_total`."""
    samples: dict[tuple[str, str], float] = {}
    for family in text_string_to_metric_families(member.monitor.render_metrics().decode()):
        for sample in family.samples:
            labels = ",".join(f"{name}={value}" for name, value in sample.labels.items())
            samples[sample.name, labels] = sample.value
    return samples
