"""The setup that most tests of regions share."""

from harness import fill
from harness.regions import WITH_WITNESS, Regions

KEYS = 500
ONE_VOTER_EACH = {"eu": 1, "us": 1, "witness": 1}


def filled(lab, layout=WITH_WITNESS, **options):
    """Returns a cluster in which the standby region `us` has received all keys."""
    regions = Regions(lab, layout, **options)
    fill(regions["eu"][0].client, KEYS)
    regions["us"].wait_for_keys(KEYS)
    return regions
