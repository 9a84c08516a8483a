package cli

func projectPages() []isolationPage {
	return []isolationPage{
		{"GET /ui/new-project", "may not create projects"},
		{"GET /ui/projects/shop/members", "spanning-rule"},
		{"GET /ui/projects/shop/members/edit", "Add member"},
		{"GET /ui/projects/shop/members/remove?subject=user:absent", ""},
		{"GET /ui/projects/shop/robots", "till builds"},
		{"GET /ui/projects/shop/settings", "Visibility"},
		{"GET /ui/projects/shop/settings/delete", "is not empty"},
		{"POST /ui/new-project?form=create-project&name=shop", ""},
		{"POST /ui/projects/shop/members", ""},
		{"POST /ui/projects/shop/members/edit?form=save-member&kind=user&name=guest&role=viewer", ""},
		{"POST /ui/projects/shop/members/remove?form=remove&subject=user:guest", ""},
		{"POST /ui/projects/shop/robots", ""},
		{"POST /ui/projects/shop/settings?form=save-project&visibility=public", ""},
		{"POST /ui/projects/shop/settings/delete?form=delete&confirm=shop", ""},
	}
}
