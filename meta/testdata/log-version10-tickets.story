init version=10
term n=1
put_ticket {ticket {repository: "a/app" vulnerability: "CVE-1" site: "https://jira.test"}}
put_ticket {ticket {repository: "a/app" vulnerability: "CVE-1" site: "https://jira.test"}}
put_ticket {ticket {repository: "a/app" vulnerability: "CVE-1" site: "https://jira.test" key: "SEC-1" updated {index: 3}}}
put_ticket {ticket {repository: "a/app" vulnerability: "CVE-2" site: "https://jira.test" key: "SEC-2"}}
put_ticket {ticket {repository: "a/app" vulnerability: "CVE-2" updated {index: 6}} delete: true}
