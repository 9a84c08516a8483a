package policy

// CommonProject returns the first component that all patterns or repository names share. It returns "" if they differ or
// include Everything.
func CommonProject(patterns ...string) (common string) {
	for i, pattern := range patterns {
		first := project(pattern)
		if first == Everything || (i > 0 && first != common) {
			return ""
		}
		common = first
	}
	return common
}
