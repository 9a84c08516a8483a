package cluster

// LeaderID returns the ID of the leader that this node knows, or "" if there is none. It does not block.
func (n *Node) LeaderID() string {
	id, _ := n.leaders.Now()
	return id
}
