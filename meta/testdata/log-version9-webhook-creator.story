init version=9
term n=1
create_webhook {webhook {name: "a/w" repositories: "a/**" maker {subject: "user:ann"}}}
