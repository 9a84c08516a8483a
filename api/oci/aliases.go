package oci

import (
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// requestedName returns the repository that the client named, which its token is for. It differs from c.name if it is an alias.
func (c *call) requestedName() string {
	if len(c.required) == 0 {
		return c.name
	}
	return c.required[0].Repository
}

// resolveAlias sets c.name to the repository that a pull reads in v. Each View resolves it again, because a rename may switch
// between two Views of a request (META-23).
func (c *call) resolveAlias(v *meta.View) {
	if len(c.required) > 0 && c.required[0].Verb == policy.Pull {
		c.name = v.Access().Resolve(c.requestedName())
	}
}

// announceRename adds the new name to the response for a pull by an alias. The caller must be authorized.
func (c *call) announceRename() {
	if c.name == c.requestedName() || c.w.Header().Get(meta.HeaderRenamedTo) != "" {
		return
	}
	c.setHeader(meta.HeaderRenamedTo, c.name)
	if c.target == targetManifest {
		c.warn(c.requestedName() + " was renamed to " + c.name)
	}
}
