package console

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// ReadmeURL returns the URL of the README.
func (r repositoryName) ReadmeURL() string { return link("/ui/readme", "repository", string(r)) }

// readmePage is the README tab of a repository.
type readmePage struct {
	Head repositoryHead
	*adminv1.GetDescriptionResponse
}

// Content returns the rendered README.
func (p readmePage) Content() element { return markdown(p.GetReadme()) }

func (c *Console) readme(v *visit) error {
	name := v.query("repository")
	head, err := invoke(v, c.api.Repository.ListTags, &adminv1.ListTagsRequest{Repository: name, PageSize: 1})
	if notFound(err) {
		return renderMissing(v, "look.missing.repository", name)
	} else if err != nil {
		return err
	}
	res, err := invoke(v, c.api.Description.GetDescription, &adminv1.GetDescriptionRequest{Repository: name})
	if err != nil {
		return err
	}
	return v.render("browse_readme", readmePage{c.repositoryHead(v, "readme", head), res})
}

func (c *Console) readmeForm(v *visit, _ place) (*page, error) {
	name := repositoryName(v.query("repository"))
	old, err := invoke(v, c.api.Description.GetDescription, &adminv1.GetDescriptionRequest{Repository: name.Name()})
	if notFound(err) {
		return nil, renderMissing(v, "look.missing.repository", name.Name())
	} else if err != nil {
		return nil, err
	}
	revision := old.GetUpdated().GetIndex()
	// Unlike v.formText, this keeps white space at both ends, which has a meaning in Markdown.
	readme := strings.ReplaceAll(strings.ToValidUTF8(v.r.PostForm.Get("readme"), "\uFFFD"), "\r\n", "\n")
	return &page{Title: v.text("readme.edit_title", name.Name()), Body: []element{&inputForm{
		ID: "save-readme", Key: "frame.button.save", Cancel: name.ReadmeURL(), Seen: strconv.FormatUint(revision, 10),
		Fields: formFields{
			{Name: "description", Key: "readme.description", Value: old.GetDescription()},
			{Name: "readme", Key: "readme.source", Kind: areaField, Value: old.GetReadme()},
		},
		Preview: func() (element, error) {
			if len(readme) > meta.MaxReadmeBytes {
				return nil, newConsoleError(http.StatusRequestEntityTooLarge, "readme.too_large")
			}
			return markdown(strings.TrimPrefix(readme, "\uFEFF")), nil
		},
		Do: func() error {
			req := &adminv1.SetDescriptionRequest{
				Repository:  name.Name(),
				Description: new(v.form("description")),
				Readme:      &readme,
				Revision:    &revision,
			}
			if _, err := invoke(v, c.api.Description.SetDescription, req); err != nil {
				return err
			}
			return v.done(name.ReadmeURL(), "readme.saved")
		},
	}}}, nil
}
