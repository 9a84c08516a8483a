package backup

// Needs reports whether the named object belongs to the snapshot s, or to the log that follows it.
func (s Stored) Needs(name string) bool {
	p, ok := parseName(name)
	return ok && p.ClusterID == s.ClusterID && p.Incarnation == s.Incarnation && (p.Folder == s.Folder || p.Last > s.Index)
}
