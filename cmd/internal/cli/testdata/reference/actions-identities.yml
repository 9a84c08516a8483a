account.confirm: An admin confirmed that a user with a new ID in LDAP or OIDC is the same person.
user.move: A user got another name or source, and kept all roles and objects.
