"""The model of what one operator has hidden."""

from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Hidden:
    names: tuple = ()
    """File hashes and ids of parts, in the order in which they were hidden."""
    uncertain: frozenset = frozenset()
    """What was shown again, and may have come back with a backup's list."""
    ever: frozenset = frozenset()

    def adding(self, names):
        return replace(self, names=tuple(dict.fromkeys((*self.names, *names))), ever=self.ever | set(names))

    def without(self, names):
        left = tuple(name for name in self.names if name not in names)
        return replace(self, names=left, uncertain=self.uncertain - set(names))

    def after_restore(self):
        return replace(self, uncertain=self.ever)

    def covers(self, chain, file):
        return not _names_of(chain, file).isdisjoint(self.names)

    def may_cover(self, chain, file):
        return not _names_of(chain, file).isdisjoint((*self.names, *self.uncertain))


def _names_of(chain, file):
    """A hidden batch hides only the files that its key registered first."""
    claims = [claim for claim in chain.claims if claim.file == file]
    return {file} | {claim.batch for claim in claims if claim.author == claims[0].author}
