package check

import "time"

// HeldBy returns the manifests that must exist after ops: a push succeeded, and every deletion completed before that push
// was called. A deletion with an unknown outcome never counts as completed.
func HeldBy(ops []Operation) []Held {
	pushed, deleted := map[Held]time.Duration{}, map[Held]time.Duration{}
	var order []Held
	for i := range ops {
		o := &ops[i]
		key := Held{o.Repo, o.Input}
		switch o.Kind {
		case TagPut, ManifestPut:
			if o.Outcome == Done {
				if _, known := pushed[key]; !known {
					order = append(order, key)
				}
				pushed[key] = max(pushed[key], o.Call)
			}
		case ManifestDelete:
			if o.Outcome != Refused {
				deleted[key] = max(deleted[key], o.end())
			}
		}
	}
	var held []Held
	for _, key := range order {
		if end, ok := deleted[key]; !ok || end < pushed[key] {
			held = append(held, key)
		}
	}
	return held
}

// checkPushesServed checks I1: every node serves every acknowledged push until it is deleted.
func checkPushesServed(f *Facts) Finding {
	found := Finding{Rule: "I1", Text: "an acknowledged push is pullable byte for byte from every node until it is deleted"}
	if len(f.Nodes) == 0 {
		return found
	}
	type place struct{ node, repo, digest string }
	seen := map[place]*Content{}
	for i := range f.Contents {
		c := &f.Contents[i]
		seen[place{c.Node, c.Repo, c.Digest}] = c
	}
	blobs := map[Held][]string{}
	for _, image := range f.Images {
		blobs[Held{image.Repo, image.Digest}] = image.Blobs
	}
	for _, held := range append(HeldBy(f.Operations), f.Held...) {
		for _, digest := range append([]string{held.Digest}, blobs[held]...) {
			for _, node := range f.Nodes {
				found.Judged++
				where := held.Repo + "@" + digest
				switch c := seen[place{node, held.Repo, digest}]; {
				case c == nil:
					found.violatef(where, "nobody asked %s for it", node)
				case c.Error != "":
					found.violatef(where, "%s failed: %s", node, c.Error)
				case c.Bytes == "":
					found.violatef(where, "%s has it not", node)
				case c.Bytes != digest:
					found.violatef(where, "%s serves the bytes of %s", node, c.Bytes)
				}
			}
		}
	}
	return found
}

// checkLayersExist checks I2: the bucket holds every layer of every visible manifest.
func checkLayersExist(f *Facts) Finding {
	found := Finding{Rule: "I2", Text: "every layer of a visible manifest lies in the bucket with the right digest"}
	if !f.BucketRead {
		return found
	}
	exists := map[string]bool{}
	for _, object := range f.Objects {
		exists[object.Digest] = true
	}
	for _, image := range f.Visible {
		for _, blob := range image.Blobs {
			found.Judged++
			if !exists[blob] {
				found.violatef(image.Repo+"@"+image.Digest, "no key of the bucket holds the bytes of %s", blob)
			}
		}
	}
	return found
}

// checkNoLeaks checks I4: unreferenced objects are deleted within bound. A referenced digest needs only one key.
func checkNoLeaks(f *Facts, bound time.Duration) Finding {
	found := Finding{Rule: "I4", Text: "what nothing needs leaves the bucket"}
	if !f.BucketRead || bound == 0 {
		return found
	}
	needed, young, old := map[string]bool{}, map[string]int{}, map[string][]Object{}
	for _, image := range f.Visible {
		for _, blob := range image.Blobs {
			needed[blob] = true
		}
	}
	for _, object := range f.Objects {
		found.Judged++
		if object.Idle <= bound {
			young[object.Digest]++
		} else {
			old[object.Digest] = append(old[object.Digest], object)
		}
	}
	for _, object := range f.Objects {
		digest := object.Digest
		spare := old[digest]
		if needed[digest] && young[digest] == 0 && len(spare) > 0 {
			spare = spare[1:] // one copy is needed
		}
		delete(old, digest)
		for _, o := range spare {
			found.violatef(o.Key, "nothing needs this key of %s since %v, at most %v", shortDigest(digest), o.Idle, bound)
		}
	}
	return found
}
