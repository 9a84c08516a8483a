// Package faults injects faults into a running node, for the tests in chaos.
//
// # Guarantees
//
//   - Without the build tag `faults`, all hooks are no-ops and the wrappers return their arguments. Releases are built
//     without the tag (TestAReleaseHasNoFaults).
//   - With the tag, a node behaves like a release unless PONTOON_FAULTS is set.
//
// # Non-guarantees
//
//   - The control API has no authentication. It therefore listens only on loopback.
//
// # Environment
//
//	PONTOON_FAULTS=127.0.0.1:7999          address of the control API
//	PONTOON_FAULTS_SET='{"dial":{...}}'    faults that apply from startup, in the format of PUT /
//
// # Control API
//
// Requests and responses are JSON. Durations are strings such as "1m30s". An invalid request gets status 400 and a
// message.
//
//	GET    /             all settings: {"dial":…,"clock":…,"space":…,"disk":…,"rules":[…],"points":{name: hits}}
//	PUT    /             {"dial":…,"clock":…,"space":…,"disk":…,"rules":[…]}; omitted fields are unchanged, rules are added
//	PUT    /dial         {"peer host:port":"proxy host:port"} replaces the routes. Other peers are dialled directly.
//	                     Open connections whose route changed are closed. Gossip is not affected.
//	PUT    /clock        {"offset":"1h"} sets the wall clock's offset, and {"jump":"-5m"} adds to it. The clock applies to
//	                     log entries, certificates, the schedules of gc and backups, and S3 signatures.
//	PUT    /space        {"free":1048576} overrides the free disk space of a running node; {} restores the real value
//	PUT    /disk         {"log":{"delay":"20ms"},"state":{"hang":true}} delays each write, or blocks it until the next PUT.
//	                     The node's disk monitor counts the wait as disk time. {} removes the faults.
//	POST   /rules        {"point":…,"match":…,"action":…,…} → {"id":1}
//	GET    /rules/1      {"id":1,…,"hits":n,"acted":n,"held":n}
//	DELETE /rules/1      removes the rule, releases the calls that it blocks, and responds like GET
//	DELETE /rules        removes all rules
//	GET    /events       {"action":…,"request":…,"repository":…,"tag":…,"digest":…,"subject":…} for each stored event, one
//	                     per line, oldest first, and then an empty line. It is read-only; releases have no such endpoint.
//
// # Rules
//
//	point    the name of an injection point; a trailing * matches any suffix
//	match    a substring of the point's detail, such as a key, digest, repository, tag or command name (PutManifest)
//	action   pause   block until the rule is deleted, for at most 10 min, ignoring the caller's context
//	         sleep   block for the duration in "for"
//	         fail    return the error named in "error"; see below
//	         panic   panic with the detail and "value"
//	         exit    exit immediately with code 86, without cleanup, like kill -9
//	skip     the number of initial hits to let pass. Default: 0.
//	times    the number of hits to act on. Default: all.
//
// # Injection points
//
// An error at a "before" point means that the operation did not run. An error at an "after" point simulates a lost
// response.
//
//	store.<call>.<before|after>     a registry request calls the layer store: open, stat, writer, write, save, close,
//	                                abandon, finish, presign. Detail: key, or epoch/upload/attempt. The point is outside
//	                                retries and the circuit breaker, so it affects only this request. error: unavailable
//	                                (default), notfound, corrupt, noroom. abandon cannot fail.
//	gc.<call>.<before|after>        the same for garbage collection: list, listmultiparts, stat, delete, abort
//	cache.<call>                    before a disk operation of the layer cache, counted as disk time: list, space, create,
//	                                write, flush, open, read, remove
//	mark.<get|put>.<before|after>   the ownership marker; put is conditional. error: as for store, also exists and changed
//	archive.<put|get|list|delete>.<before|after>   backups. error: as for store, also exists
//	ledger.propose.<before|after>   a local proposal, before it is sent and before its result is returned. Detail: the
//	                                command with all its fields. fail: unavailable before, outcome unknown after.
//	ledger.view.<before|after>      a metadata read
//	log.store.<before|after>        Raft's StoreLogs, on every node. Detail: index, term and commands. fail stops the node.
//	log.delete.<before|after>       log entries are removed; log.set.<before|after>: term and vote. fail stops the node.
//	state.apply.<before|after>      entries are applied. Detail as for log.store. fail stops the node. Not disk time.
//	state.commit.<before|after>     Pebble's commit, counted as disk time. It cannot fail.
//	node.step                       "term is opened" (before the step), and the steps of a state install: "downloaded",
//	                                "raft is down", "term is raised" (before CURRENT changes), "pointer is written" (after),
//	                                "state is swapped", "log is wiped", "stub is written". fail stops the node, or aborts
//	                                the opening of the term.
//	stream.<give|install>           each read of a state transfer. Detail: bytes=<bytes read so far>
package faults
