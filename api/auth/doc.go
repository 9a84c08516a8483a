// Package auth finds out who sends a request, gives out registry tokens, and asks the ledger what the sender may do.
//
// Each way in has a file: passwords.go for the htpasswd file, secrets.go for robots' secrets and personal tokens, bearer.go
// for the registry tokens that either is traded for at TokenPath. Who sends nothing is anonymous.
//
// # What it promises
//
//	U1  Who is not known to be somebody is refused as KIND_UNAUTHENTICATED with a challenge, unless a rule names anonymous.
//	    No refusal depends on whether what is asked for exists.
//	U2  A login takes as long for a user that does not exist as for one that does. Why a login has ended is told only to
//	    who brings its secret.
//	U3  Passwords are kept nowhere: what is remembered of a login is a keyed hash under a key of this process,
//	    for a short time, and forgotten as soon as the file changes.
//	U4  Logins cannot take the machine: bcrypt runs on as many cores as there are, those who wait are bounded in
//	    number and time, and are then refused as KIND_UNAVAILABLE.
//	U5  A line that cannot be used is named with its number and user, and keeps nobody else out. A file without any user
//	    is refused at start, and never replaces a good one later.
//	U6  A token says who, never what. Its scopes only narrow what rules allow now, and it ends with the secret or the
//	    htpasswd line that it was given for.
//	U7  Clients are never sent to a realm of plain HTTP beyond loopback: they would take their password there.
//
// # What it does not
//
// Its yes is not the last word: it may rest on this node's own state, and the View that reads or Apply judges again. It does
// not limit guesses by address, and writes no log line for them: Config.OnLogin counts, the access log has the 401s. It does not
// replicate the htpasswd file: a node follows its own about a second after that changed.
package auth
