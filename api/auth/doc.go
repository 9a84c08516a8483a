// Package auth authenticates requests, issues registry tokens, and checks permissions against the access rules in the
// metadata.
//
// Each authentication method has its own files:
//
//   - local*.go: local users, who are stored in the metadata, with their links and second factors.
//   - htpasswd*.go: users of the htpasswd file, and the password verification that local users share.
//   - secrets.go: robot secrets and personal tokens.
//   - imported*.go: passwords and secrets that were imported from Harbor.
//   - token*.go: registry tokens, which are issued at TokenPath, and the tokens of an external token server.
//   - directory*.go: LDAP users.
//   - oidc*.go: ID tokens, and their exchange for a secret at LoginPath.
//   - certificates.go: TLS client certificates, including X.509-SVIDs.
//   - scanners.go: scanner tokens, which are valid for one image.
//   - console*.go: browser sessions and their cookies.
//
// A request without credentials is anonymous. throttle.go limits wrong passwords, verify_queue.go limits the CPU used for
// hashing, and ratelimit.go limits the requests of each identity.
//
// # Guarantees
//
//   - AUTH-1: An unauthenticated request is rejected with KIND_UNAUTHENTICATED and a challenge, unless a rule allows
//     anonymous access. No denial depends on whether the requested resource exists.
//   - AUTH-2: An unknown user is rejected and throttled with the same message, after the same time, as a known one. Only
//     a caller who presents a secret learns why it is no longer valid. A wrong password costs one hash of each scheme
//     that is in use, whichever scheme the user has.
//   - AUTH-3: Passwords are never stored. The login cache holds hashes keyed with a per-process key, and is discarded
//     when the htpasswd file changes. No error or hook contains a password, a token or an unknown name.
//   - AUTH-4: Logins cannot exhaust the machine. Hashing uses at most half of the cores, and suspicious logins yield to
//     others. The number of waiting logins and their wait are limited.
//   - AUTH-5: An invalid htpasswd line is reported with its number and user, and affects no other user. A file without a
//     valid user is rejected at startup, and never replaces a valid file later. Config.AllowEmptyFile permits an empty one.
//   - AUTH-6: A registry token carries an identity, not permissions. Its scopes only narrow what the current rules allow.
//     It is revoked with the secret or htpasswd line that it was issued for. If the user is missing from the file, the node
//     rejects the token at once, and revokes it when the file has stayed the same for two seconds, or after five minutes.
//     From then on, the node ignores another line with that name, even after a restart, until the cluster has recorded the removal.
//   - AUTH-7: Clients are never directed to a plain HTTP realm other than loopback, because they would send their
//     password there.
//   - AUTH-8: Password guessing is rate limited. A password over the limit is rejected with KIND_QUOTA even if it is
//     correct. Random secrets and registry tokens cannot be guessed and are never throttled.
//   - AUTH-9: No name or address is ever locked out, except by AUTH-16 and AUTH-19. Wrong passwords use up only the
//     attempts of that name at that address, and a repeated password counts once.
//   - AUTH-10: A user name belongs to one source. A local user takes precedence, then the htpasswd file, then the source
//     of the name's account. The htpasswd lines of a local user stay ignored after the user is deleted.
//     From version 12 on, a new line is ignored while its name has an account, or is reserved for a removed or renamed user.
//   - AUTH-11: An ID token that matches no trust mapping is a failed login. An ID token can be exchanged only once.
//   - AUTH-12: The LDAP directory is tried last, and never with an empty password or one that looks like a token. Logins that
//     wait for it do not block other logins, and a directory failure never revokes a token.
//   - AUTH-13: A scanner token works in every mode. It can read one repository under /v2/, cannot be exchanged for
//     another token, and ends only by expiry. Package api/oci restricts it to its image.
//   - AUTH-14: A console session carries an identity, not permissions, and only Visitor accepts it. It ends on expiry, on
//     logout (on all nodes), and with the htpasswd line, personal token or account that it came from. If that personal
//     token has restricted permissions, so has the session. Its cookie never travels over plain HTTP, except on loopback.
//   - AUTH-15: An issuer's callback is accepted only in the browser that started the login, for that issuer, and with a
//     token that has that browser's nonce.
//   - AUTH-16: The cluster limits the failed binds of each LDAP entry, so that guesses do not lock the account in
//     the directory. At the limit, password logins of that entry are rejected with KIND_QUOTA. The metadata stores eight
//     bits of a keyed hash of each counted password.
//   - AUTH-17: A client certificate logs in only at TokenPath, and only without a password, because browsers and clients
//     present it unasked. It is verified for each such request. Its registry token is rejected as soon as the certificate
//     expires. No header can take the place of a certificate. A certificate that is invalid or has no robot is ignored
//     for pulls of public repositories, and rejected otherwise.
//   - AUTH-18: The password hashes and TOTP seeds of local users are encrypted with the cluster secret, and bound to the
//     user, before they are proposed. A value that cannot be decrypted matches nothing. A login replaces a hash of an older
//     scheme without ending any session.
//   - AUTH-19: A link, a TOTP code and a recovery code work once in the whole cluster. A code is checked only after a correct
//     password, and the attempt is committed before its result is revealed. Too many wrong codes block the user's codes. A
//     link only sets a password: it opens no session and keeps the second factor.
//   - AUTH-20: Local users change their password or second factor only by presenting both. The change ends, on all nodes at
//     one log index, their other sessions, the password's registry tokens and cache entries, and their tokens from LoginPath.
//     Other personal tokens stay valid.
//   - AUTH-21: The password of a user with a second factor is never enough. Every login of a local user who lacks a required
//     second factor is rejected, and the password only starts an enrollment.
//   - AUTH-22: An imported secret may have been chosen, so it is encrypted, cached and throttled like a password. A correct one never
//     waits for the hash of a password: imported secrets have a quarter of the cores, and at least one, in addition to AUTH-4.
//     Imported login names are looked up after the htpasswd file and before LDAP. A user's email address and name share one throttle.
//
// # Non-guarantees
//
// A grant is not final. It may be based on this node's local state, so each read and each command checks it again.
// The htpasswd file is not replicated: each node reloads its own within seconds after it changes. Failed logins are not
// logged, only passed to Config.OnFailure.
//
// The package does not defend against:
//
//   - Weak passwords. Throttling only slows guessing. Its limits are per node and per address, and reset on restart.
//   - An attacker who shares a client's name and address and keeps opening connections, or who has hundreds of addresses.
//     During such an attack, the client's password may be throttled or may not get a hashing slot (see throttle.go).
//   - A stolen password, secret, token or cookie, until it is revoked or expires. A second factor protects only the
//     password of a local user, and not against phishing. A registry-wide admin can reset the credentials of any other user.
//   - An attacker who can read the process's memory. It contains the token keys, and fast hashes of recent passwords.
//   - User enumeration through other timing channels, such as the CPU load of a hash, or the microseconds that it takes
//     to read and decrypt a user's row. With a directory, response times and its errors also reveal names. So do the
//     wait in a busy queue of imported secrets, and the limit that an imported email address shares with its user.
//   - A trusted proxy that forges addresses, a network without TLS, or a connection flood.
package auth
