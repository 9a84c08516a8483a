jointoken.create: A join token was created.
jointoken.redeem: A host used a join token, and received the configuration and the cluster secret. Each retry is recorded too.
jointoken.revoke: A join token was revoked.
