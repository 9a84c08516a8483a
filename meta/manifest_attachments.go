package meta

// Attached returns the manifests that are attached to subject: those under its fallback tags, and at most n referrers.
func (v *View) Attached(repository string, subject Digest, n int) (out []Digest, err error) {
	for _, tag := range tagsOfSubject(subject) {
		if d := v.tag(repository, tag).GetDigest(); len(d) > 0 {
			out = append(out, Digest(d))
		}
	}
	referrers, err := v.ReferrerSummaries(repository, subject, "", n)
	for _, r := range referrers {
		out = append(out, r.Digest)
	}
	if err != nil {
		return nil, err
	}
	return out, v.err
}

// RepositoriesWith returns at most n repositories that contain a manifest. It does not check permissions.
func (v *View) RepositoriesWith(d Digest, n int) (out []string, err error) {
	return v.RepositoriesWithUnder(d, "", n)
}

// RepositoriesWithUnder is like RepositoriesWith, but searches only the names that start with namePrefix.
func (v *View) RepositoriesWithUnder(d Digest, namePrefix string, n int) (out []string, err error) {
	prefix := digestKey(nil, rangeReference, d)
	v.scan(append(prefix, namePrefix...), nil, func(k, _ []byte) bool {
		if repository, user := cutName(k[len(prefix):]); Digest(user) == d { // every manifest references itself
			out = append(out, repository)
		}
		return len(out) < n
	})
	return out, v.err
}

// DeletesWhole reports whether the cluster version supports DeleteManifest.whole.
func (v *View) DeletesWhole() bool { return v.system.GetVersion() >= version9 }
