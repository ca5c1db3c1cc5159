"""Generated v2 requests get the same answers from etcd and from Argosy."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ..sim.seeds import repeats
from .differential import FUZZ, outside, play_v2, put_v2, same, weighted
from .requests import V2
from .servers import Pair

#: Paths below the example's folder, chosen so that files and directories collide.
_PATHS = (
    "/a",
    "/a",
    "/a",
    "/b",
    "/b",
    "/d",
    "/d",
    "/d/x",
    "/d/x",
    "/d/e/f",
    "/a/b",
    "/q",
    "/_h",
    "/d/_z",
    "/new",
    "/e",
    "",
)
_ODD_PATHS = (
    "/a/",
    "//a",
    "/d/../a",
    "/./a",
    "/d%2Fx",
    "/s%20p",
    "/%C3%A9",
    "/a.b",
    "/a%00b",
    "/a+b",
    "/_",
    "/d/x/",
    "/..a",
    "/a%3Fb",
)
_VALUES = ("one", "two", "one", "two", "", "x y", '<&>"\\', "é✓\u2028", "a" * 300, "+%41", "tab\there")
_INDEXES = ("@last", "@last", "@+1", "@+2", "@+3", "@+9", "0")
_BAD = {
    "prevIndex": ("x", "-1", "", "18446744073709551616", " 1"),
    "waitIndex": ("x", "-1", ""),
    "ttl": ("abc", "-1", "", "1.5", "99999999999999999999"),
    "prevExist": ("maybe", "", "yes"),
    "dir": ("maybe", "", "TRUE", "0"),
    "recursive": ("maybe", "2", ""),
    "sorted": ("maybe", "tRue"),
    "quorum": ("maybe", ""),
    "stream": ("maybe",),
    "wait": ("maybe", "0", ""),
    "refresh": ("maybe", "", "yes"),
    "noValueOnSuccess": ("maybe", "", "T"),
    "prevValue": ("",),
}
_GOOD: dict[str, st.SearchStrategy[str]] = {
    "value": st.sampled_from(_VALUES),
    "prevValue": st.sampled_from(("one", "two", "one", "two", "zero")),
    "prevIndex": st.sampled_from(_INDEXES),
    "prevExist": st.sampled_from(("true", "false", "1", "0", "f", "T")),
    "ttl": st.sampled_from(("100", "1000", "100000000")),
    **{
        name: st.sampled_from(("true", "true", "false", "1"))
        for name in ("dir", "recursive", "sorted", "quorum", "refresh", "noValueOnSuccess")
    },
}
_ANY_FIELD = st.sampled_from(sorted(_GOOD.keys() | _BAD.keys())).flatmap(
    lambda name: st.tuples(
        st.just(name),
        st.one_of(*([_GOOD[name]] if name in _GOOD else []), *([st.sampled_from(_BAD[name])] if name in _BAD else [])),
    )
)
_PATH = weighted((6, st.sampled_from(_PATHS)), (1, st.sampled_from(_ODD_PATHS)))
#: Initial requests that give an example some keys to work on.
_PRELUDES_V2: tuple[tuple[V2, ...], ...] = (
    (),
    (put_v2("/a", value="one"), put_v2("/b", value="two", ttl="100")),
    (
        put_v2("/a", value="one"),
        put_v2("/d/x", value="one"),
        put_v2("/d/e/f", value="two"),
        put_v2("/d/_z", value="two"),
        put_v2("/b", value="two"),
        put_v2("/b", (("prevValue", "two"),), value="one"),
    ),
    (
        put_v2("/a", value="two", ttl="1000"),
        put_v2("/e", dir="true"),
        put_v2("/d", dir="true", ttl="1000"),
        put_v2("/d/x", (("prevExist", "false"),), value="two"),
        V2("POST", "/q", (), (("value", "one"),)),
        V2("POST", "/q", (), (("dir", "true"),)),
    ),
)


def _some(names: str) -> st.SearchStrategy[tuple[tuple[str, str], ...]]:
    """Up to three fields of these names, each at most once."""
    one = st.sampled_from(names.split()).flatmap(lambda name: st.tuples(st.just(name), _GOOD[name]))
    return st.lists(one, max_size=3, unique_by=lambda pair: pair[0]).map(tuple)


@st.composite
def _writes_v2(draw: st.DrawFn) -> V2:
    """A valid PUT, with its conditions in the query and other fields anywhere."""
    path = draw(_PATH)
    conditions = draw(
        weighted((1, st.just(())), (1, _some("prevValue prevIndex prevExist prevExist noValueOnSuccess")))
    )
    rest = draw(st.sampled_from(("value", "value", "value", "dir", "ttl value", "ttl dir", "ttl refresh", "none")))
    body = tuple((n, draw(_GOOD[n])) for n in rest.split() if n in _GOOD)
    if draw(st.booleans()):
        return V2("PUT", path, conditions, body)
    return V2("PUT", path, (*conditions, *body)) if draw(st.booleans()) else V2("PUT", path, (), (*body, *conditions))


_POSTS = st.builds(
    V2, st.just("POST"), _PATH, _some("value value ttl dir"), _some("value value ttl dir noValueOnSuccess")
)
_DELETES = st.builds(
    V2,
    st.just("DELETE"),
    _PATH,
    _some("recursive recursive dir prevValue prevIndex prevExist"),
    weighted((3, st.just(())), (1, _some("recursive dir prevValue"))),
)
_READS = st.builds(
    V2, st.sampled_from(("GET", "GET", "GET", "HEAD")), _PATH, _some("recursive recursive sorted quorum")
)
_WAITS = st.builds(
    lambda path, index, more: V2("GET", path, (("wait", "true"), ("waitIndex", index), *more)),
    st.sampled_from(_PATHS),
    st.sampled_from(("@last", "@+1", "@+1", "@+2", "@+3", "@+4", "@+60")),
    st.one_of(
        _some("recursive recursive"),
        st.just((("stream", "true"),)),
        st.just((("recursive", "true"), ("stream", "true"))),
    ),
)
_WILD = st.builds(
    V2,
    st.sampled_from(("PUT", "PUT", "POST", "DELETE", "GET")),
    _PATH,
    st.lists(_ANY_FIELD, max_size=4).map(tuple),
    st.lists(_ANY_FIELD, max_size=4).map(tuple),
)
_ODD_V2 = st.sampled_from(
    (
        outside("PUT", "/v2/keys/", value="1"),
        outside("PUT", "/v2/keys", dir="true"),
        outside("PUT", "/v2/keys/?prevExist=true", value="1"),
        outside("PUT", "/v2/keys/?prevValue=1", value="1"),
        outside("DELETE", "/v2/keys/"),
        outside("DELETE", "/v2/keys?recursive=true"),
        outside("DELETE", "/v2/keys/?prevValue=1"),
        V2("PATCH", "/a"),
        V2("OPTIONS", "/a"),
        V2("TRACE", "/a"),
        V2("PUT", "/a", (), (("value", "json"),), content_type="application/json"),
        V2("PUT", "/a", (), (("value", "none"),), content_type=""),
        V2("PUT", "/a", (), (("value", "cs"),), content_type="application/x-www-form-urlencoded; charset=utf-8"),
        V2("PUT", "/a", (), (("value", "bad"),), content_type="multipart/form-data"),
        V2("PUT", "/a", raw_query="value=%zz"),
        V2("PUT", "/a", raw_query="value=a;b"),
        V2("GET", "/a", raw_query="a;b=c"),
        V2("PUT", "/a", raw_query="value"),
        V2("PUT", "/a", raw_query="=x&&value=v&"),
        V2("PUT", "/a", raw_query="value=%FF"),
        V2("GET", "/a", raw_query="recursive=true&recursive=maybe"),
        V2("PUT", "/a", raw_query="unknown=1&value=v"),
        V2("PUT", "/a%zz"),
        V2("GET", "/a", (("wait", "true"), ("quorum", "true"), ("waitIndex", "@+1"))),
        outside("GET", "/v2/key"),
        outside("GET", "/v2/keysx"),
        outside("GET", "/v2"),
        outside("GET", "/v2/"),
        outside("GET", "/"),
        outside("POST", "/version"),
        outside("PUT", "/v2/machines"),
        outside("PUT", "/v2/stats/self"),
        outside("GET", "/v2/stats/none"),
        outside("GET", "/v2/members/none"),
        outside("DELETE", "/v2/members/none"),
        outside("POST", "/v2/members"),
        outside("DELETE", "/v2/members"),
        outside("GET", "/v2/auth/users/none"),
        outside("GET", "/v2/auth/none"),
        outside("GET", "/v2/auth/enable"),
        outside("HEAD", "/version"),
    )
)
_STEP_V2 = weighted((6, _writes_v2()), (1, _POSTS), (3, _DELETES), (4, _READS), (1, _WAITS), (2, _WILD), (1, _ODD_V2))
EXAMPLES_V2 = st.builds(
    lambda prelude, steps: [*prelude, *steps],
    st.sampled_from(_PRELUDES_V2),
    st.lists(_STEP_V2, min_size=5, max_size=14),
)


@pytest.mark.soak
@settings(FUZZ, max_examples=repeats(80, 250))
@given(steps=EXAMPLES_V2)
def test_v2_answers_are_etcds(pair: Pair, steps: list[V2]) -> None:
    """Files, directories, conditions, TTLs, order, hidden keys, waiting in the past, bad fields."""
    same(*play_v2(pair, steps))
