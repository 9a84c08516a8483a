robots:
  - {name: deploy$n}
rules:
  - {name: deploy$n, who: "robot:deploy$n", role: viewer, repositories: "prod/**"}
webhooks:
  - {name: deploy$n, url: "$receiver/deploy"}
