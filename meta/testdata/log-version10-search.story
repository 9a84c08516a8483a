init version=10
term n=1
put repo=a/app digest=@m
set_scanners {scanners {name: "s"}}
put_report {repository: "a/app" digest: "\x01\x62\xc6\x6a\x7a\x5d\xd7\x0c\x31\x46\x61\x80\x63\xc3\x44\xe5\x31\xe6\xd4\xb5\x9e\x37\x98\x08\x44\x3c\xe9\x62\xb3\xab\xd6\x3c\x5a" scanner: "s" add {id: "CVE-1" package: "xz-utils" severity: SEVERITY_HIGH} report {outcome: SCAN_OUTCOME_DONE}}
tidy {}
request_scan {request {repositories: "a/app" digest: "\x01\x62\xc6\x6a\x7a\x5d\xd7\x0c\x31\x46\x61\x80\x63\xc3\x44\xe5\x31\xe6\xd4\xb5\x9e\x37\x98\x08\x44\x3c\xe9\x62\xb3\xab\xd6\x3c\x5a"}}
request_scan {request {repositories: "a/**"}}
finish_scan {request {repositories: "a/**" asked {index: 8}}}
