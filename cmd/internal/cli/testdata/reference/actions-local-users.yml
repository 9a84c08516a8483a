user.create: A local user was created.
user.import: A user was imported with an existing password hash.
user.update: The full name or email address of a local user was changed.
user.delete: A local user was deleted.
user.reset: An admin reset the password of a local user.
user.password: A local user set a password, with a link or with the former password.
totp.enroll: A local user set up or replaced a second factor.
totp.remove: The second factor of a local user was removed.
totp.recover: A local user used a recovery code.
totp.renew: A local user replaced all recovery codes.
