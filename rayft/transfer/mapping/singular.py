"""Makes an English word singular for a label, and leaves it alone in doubt."""

import re
from typing import Final

_LETTERS_MIN: Final = 4  # a shorter word may be an abbreviation
_PAIRS: Final = (
    "people:person salespeople:salesperson children:child women:woman salesmen:salesman "
    "mice:mouse geese:goose feet:foot teeth:tooth criteria:criterion indices:index "
    "vertices:vertex matrices:matrix analyses:analysis diagnoses:diagnosis theses:thesis "
    "crises:crisis quizzes:quiz knives:knife wives:wife shelves:shelf wolves:wolf halves:half "
    "thieves:thief heroes:hero potatoes:potato tomatoes:tomato volcanoes:volcano shoes:shoe "
    "menus:menu skus:sku taxis:taxi movies:movie cookies:cookie zombies:zombie ties:tie "
    "pies:pie calories:calorie caches:cache niches:niche statuses:status buses:bus "
    "campuses:campus bonuses:bonus viruses:virus censuses:census aliases:alias gases:gas "
    "biases:bias atlases:atlas canvases:canvas lenses:lens"
)
_IRREGULAR: Final = dict(pair.split(":") for pair in _PAIRS.split())
# Singulars that end in s, and plurals whose ending does not tell their singular.
_DOUBTFUL: Final = re.compile(
    r".*(ss|us|is|oes|[^aeo]uses|[sy]eses|yses|lves)|leaves|lives|axes"
    r"|news|series|species|diabetes|christmas|atlas|canvas|alias|bias|lens|chaos|jeans|texas"
    r"|(phys|econom|mathemat|polit|athlet|logist|analyt|genet|olymp)ics"
)


def singular(word: str) -> str:
    """Return the singular of a word in lower case, or the word itself if that is not certain."""
    if word in _IRREGULAR:
        return _IRREGULAR[word]
    if len(word) < _LETTERS_MIN or _DOUBTFUL.fullmatch(word):
        return word
    if word.endswith("ies"):
        return word.removesuffix("ies") + "y"
    return word.removesuffix("es" if word.endswith(("sses", "xes", "ches", "shes")) else "s")
