init version=11
term n=1
put_remote {remote {name: "r" url: "https://b.test"}}
create_mirror {name: "a/m" rule {repositories: "a/**" remote: "r" remote_repositories: "a/**" events: true}}
advance_mirror {name: "a/m" revision: 4 progress {running {reason: RUN_REASON_RENAME}}}
put_ticket {ticket {repository: "a/new" opened_as: "a/old" vulnerability: "CVE-1" site: "https://jira.test" key: "SEC-1"}}
