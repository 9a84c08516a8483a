// Package pulse adapts Raft's heartbeat and election timeouts to the delays that a cluster actually experiences.
//
// Fixed timeouts are either too short for a busy machine, where a late heartbeat replaces a working leader, or too long
// for a dead one. This package sits between Raft and its transport and changes the behavior of each role:
//
//   - Leader. Raft steps down if a majority does not respond within its lease, and sends a peer's next heartbeat only
//     after the previous response. Here heartbeats are sent on schedule, and a late response is tolerated if the peer was
//     as slow within the last minute and then responded. At most two heartbeats per peer are in flight, so a leader that
//     receives nothing stops sending and the other nodes can elect a new one.
//   - Follower. Raft checks for a timeout at random, up to three timeouts after the last heartbeat. Here it checks as
//     soon as the adaptive timeout expires. That is twice the longest recent gap between heartbeats from the same leader,
//     between one and five times Config.Timeout. It is Config.Timeout if the leader's process has exited (Config.Gone).
//   - Candidate. A node waits briefly before it requests votes. If it was paused itself, a heartbeat that is already on
//     its way arrives during that time. Nodes wait for different times, so split votes are rare.
//
// # Non-guarantees
//
//   - The package provides no clock or lease that reads or writes may rely on. A wrong estimate costs only a leader
//     change or a delay.
package pulse
