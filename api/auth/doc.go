// Package auth finds out who sends a request, gives out registry tokens, and asks the ledger what the sender may do.
//
// Each way in has a file: passwords.go for the htpasswd file, secrets.go for robots' secrets and personal tokens, bearer.go
// for the registry tokens that they are traded for at TokenPath, directory.go for LDAP, workloads.go for ID tokens, session.go
// for their trade at LoginPath, foreign.go for another token server's, scanners.go for the right to one image.
// A browser trades its login for a cookie: visitors.go, visitors_issuers.go and cookies.go.
// Who sends nothing is anonymous. brakes.go limits wrong
// passwords, judge.go the cores that hashes take, and requests.go the requests of an identity.
//
// # What it promises
//
//	AUTH-1  Who is not known to be somebody is refused as KIND_UNAUTHENTICATED with a challenge, unless a rule names anonymous.
//	    No refusal depends on whether what is asked for exists.
//	AUTH-2  A user that does not exist is refused and braked with the same words, after the same time, as one that does. Why a
//	    login has ended is told only to who brings its secret.
//	AUTH-3  Passwords are kept nowhere: what is remembered of a login is a keyed hash under a key of this process, and opens
//	    nothing once the file changes. No refusal or hook repeats a password, a token, or a name that does not exist.
//	AUTH-4  Logins cannot take the machine: bcrypt has half of the cores at most, and suspect logins yield to others. Those who
//	    wait are bounded in number and time.
//	AUTH-5  A line that cannot be used is named with its number and user, and keeps nobody else out. A file without any user
//	    is refused at start, and never replaces a good one later.
//	AUTH-6  Our token says who, never what. Its scopes only narrow what rules allow now, and it ends with the secret or the
//	    htpasswd line that it was given for.
//	AUTH-7  Clients are never sent to a realm of plain HTTP beyond loopback: they would take their password there.
//	AUTH-8  Guesses are bounded. A password without a turn is refused as KIND_QUOTA, be it right or wrong. Random secrets and
//	    registry tokens cannot be guessed, and are never braked.
//	AUTH-9  No name and no address is ever locked. Wrong passwords use up only the turns of their name at their address, and one
//	    that is repeated counts once. AUTH-16 is the exception.
//	AUTH-10 A name has one source. The htpasswd file comes first; else it is the one that the name's account has.
//	AUTH-11 An ID token that no mapping names is a failed login. One is traded once.
//	AUTH-12 The directory is asked last, and never with an empty password or what looks like a token. Logins that wait for it keep
//	    no others waiting, and nothing that it fails to say ends a token.
//	AUTH-13 A scanner's token is known in every mode. It reads in one repository at /v2/, buys no other token, and ends only by its
//	    time. api/oci keeps it to its image.
//	AUTH-14 A session says who, never what, and only to Visitor. It ends by its time, by a logout on every node, and with the line,
//	    personal token or account that it came from, whose limit it keeps. Its cookie never crosses plain HTTP beyond loopback.
//	AUTH-15 An issuer's answer counts only in the browser that asked, for that issuer, and for a token with that browser's nonce.
//	AUTH-16 The cluster limits the failed binds of each directory entry, so that guesses do not lock the account in the directory.
//	    At the limit, password logins of that entry are rejected as KIND_QUOTA (directory_limit.go). The ledger stores eight
//	    bits of a keyed hash of each password that was counted.
//
// # What it does not
//
// Its yes is not the last word: it may rest on this node's own state, and the View that reads or Apply judges again. It does not
// replicate the htpasswd file: a node follows its own about a second after that changed. It writes no log line for a failed
// login: Config.OnFailure hears of it.
//
// It does not defend against:
//
//   - A weak password. Brakes slow guessing down. They are each node's own, begin anew with the process, and give every address
//     its own turns.
//   - A guesser who has both the name and the address of a client, and opens connection after connection, or one who has
//     hundreds of addresses. While that lasts, the client's password may find no turn or no core; brakes.go says when.
//   - A stolen password, secret, token or cookie, until it is revoked or expires. There is no second factor.
//   - Who reads this process's memory. It has the keys of tokens, and hashes of recent passwords that are fast to guess against.
//   - Finding names by other clocks than that of the refusal, such as the load that a hash causes, or in a file whose hashes differ
//     in cost: an unknown name takes as long as the dearest. With a directory, the time of a refusal tells of names too.
//   - A trusted proxy that lies about addresses, a network without TLS, or a flood of connections.
package auth
