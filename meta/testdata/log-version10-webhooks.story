init version=10
term n=1
create_webhook {webhook {name: "a/w" repositories: "a/**" options {tags: "v*"}}}
update_webhook {webhook {name: "a/w" repositories: "a/b" created {index: 3} options {timeout: 30000000000}}}
update_webhook {webhook {name: "a/w" repositories: "a/c" created {index: 3}}}
