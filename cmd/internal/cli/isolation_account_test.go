package cli

// accountPages returns the console's pages for local users. The admin of shop is no local user, and may not manage any.
func accountPages() []isolationPage {
	pages := []isolationPage{
		{"GET /ui/password", "Password link"},
		{"POST /ui/login/password?link=none", "This link is incomplete"},
		{"POST /ui/login/code?code=123456", "The login has expired"},
		{"POST /ui/login/enroll?ticket=none", "This setup has expired"},
	}
	for _, method := range []string{"GET", "POST"} {
		for _, path := range []string{"", "/password", "/totp", "/totp/remove", "/totp/recovery"} {
			pages = append(pages, isolationPage{method + " /ui/account" + path, "comes from an htpasswd file"})
		}
		for _, path := range []string{"new", "edit", "reset", "totp", "imported", "imported/retire"} {
			pages = append(pages, isolationPage{method + " /ui/admin/users/" + path, "requires the registry-wide admin or auditor role"})
		}
	}
	return pages
}
