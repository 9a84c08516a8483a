groups:                           # others come from LDAP or OIDC later
  release: [user:ann, user:ben]
rules:
  - name: base
    who: [everybody]              # whoever has logged in; anonymous is a name of its own
    role: viewer
    repositories: [base/**]
  - name: payments
    who: [group:payments]
    role: developer               # pull, push
    repositories: [payments/**]
  - name: payments-lead
    who: [user:carla]
    role: admin                   # of these repositories
    repositories: [payments/**]
  - name: payments-ci
    who: [robot:payments-ci]
    role: developer
    repositories: [payments/**]
    tags: [dev-*, pr-*]           # pushes only these
protect:
  - name: releases
    repositories: ["**"]
    tags: [v*]
    move: nobody                  # immutable; the same digest again is no move
    delete: [group:release]
