"""Recognise what people, spreadsheets and programs write into a table where they have no name.

Counting such a cell as a person would overstate how many people a data set shows.
"""

import re
import unicodedata
from typing import Final

_WORDS: Final = re.compile(
    r"(unknown|unidentified|unnamed|unlabell?ed|unassigned|unspecified|anonymous)( (person|face|name|man|woman))?"
    r"|(not|no) (known|available|applicable|identified|named|set|sure|name|one|id|label|match|data)"
    r"|nobody|none|null|nil|undefined|missing|blank|empty|other|others|unsure|tbd|todo|unk|anon|xxx+"
    r"|n a|n d|n n|k a|unbekannt|inconnue?|desconocid[oa]|desconhecid[oa]|sconosciut[oa]|onbekend"
    r"|неизвестно|未知|不明"
)
"""Matches a placeholder in lower case, after each run of punctuation has become a space."""
_CODES: Final = re.compile(r"NA|na|NAN|NaN|nan|NaT|<NA>|\\N|-1(\.0+)?|-9+|#[A-Z/0]{2,}[!?]?|Err:\d+")
"""Matches the missing values of R, pandas and SQL, the label of outliers, and the errors of spreadsheets.

Case matters, because Na and Nan are names.
"""


def is_placeholder(cell: str) -> bool:
    """Return whether a cell says that the person is not known, as `unknown`, `#N/A` and `?` do."""
    text = unicodedata.normalize("NFKC", cell).strip().removeprefix("'")
    words = re.sub(r"[\W_]+", " ", text.casefold()).strip()
    return not words or bool(_WORDS.fullmatch(words) or _CODES.fullmatch(text))
