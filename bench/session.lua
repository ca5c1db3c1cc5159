-- GET of one page by a visitor who has signed in; BENCH_QUERY is the host name, a space, and the cookie.
dofile(os.getenv("BENCH_LUA") .. "/report.lua")

wrk.headers["Host"], wrk.headers["Cookie"] = os.getenv("BENCH_QUERY"):match("(%S+) (.*)")

done = function(summary, latency, _) report(summary, latency) end
