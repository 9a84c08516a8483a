node.token.create: A join token was created.
node.token.redeem: A host used a join token, and received the configuration and the cluster secret. Each retry is recorded too.
node.token.revoke: A join token was revoked.
