package console

// visitor is who looks at a page.
type visitor struct {
	// Name is empty for who has not logged in.
	Name string
	// CanLogIn says that the registry has a login.
	CanLogIn bool
}

// identify sets v.who, and puts the visitor into the context of v.r.
func (c *Console) identify(*visit) error { return nil }
