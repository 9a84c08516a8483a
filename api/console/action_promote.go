package console

import (
	"net/http"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// promotionForm adds a tag to an image, or copies the image. Its URL has the digest, so that a push to the source's tag cannot
// change the image while the form is open.
type promotionForm struct {
	inputForm
	v      *visit
	from   repositoryName
	digest string
}

func (c *Console) newPromotionForm(v *visit, id, key string) (*promotionForm, error) {
	req := &adminv1.DescribeImageRequest{Repository: v.query("repository"), Reference: v.query("digest")}
	res, err := invoke(v, c.api.Browse.DescribeImage, req)
	if err != nil {
		return nil, err
	}
	f := &promotionForm{v: v, from: repositoryName(req.GetRepository()), digest: res.GetManifest().GetDigest()}
	f.ID, f.Key, f.Seen, f.Cancel = id, key, fingerprint(f.digest), f.from.ImageURL(f.digest)
	if tag := v.query("tag"); slices.Contains(res.GetManifest().GetTags(), tag) {
		f.Cancel = f.from.ImageURL(tag)
	}
	return f, nil
}

func (f *promotionForm) page() *page {
	image := anchor(f.Cancel, code(f.from.Name()+"@"+shortDigest(f.digest)))
	return &page{Title: f.v.text(f.Key), Help: tr(f.Key+".help", image), Body: []element{&f.inputForm}}
}

func (c *Console) addTag(v *visit, _ place) (*page, error) {
	f, err := c.newPromotionForm(v, "add-tag", "promote.add")
	if err != nil {
		return nil, err
	}
	f.Fields = formFields{{Name: "tag", Key: "promote.tag", Required: true}}
	f.Do = func() error { return f.promote(f.from, "promote.added") }
	return f.page(), nil
}

func (c *Console) copyImage(v *visit, _ place) (*page, error) {
	f, err := c.newPromotionForm(v, "copy-image", "promote.copy")
	if err != nil {
		return nil, err
	}
	f.Fields = formFields{
		{Name: "project", Key: "promote.project", Required: true, Completes: true, Choices: c.writableProjects(v)},
		{Name: "name", Key: "promote.name", Required: true, Value: f.from.InProject()},
		{Name: "tag", Key: "act.tag", Required: true, Value: v.query("tag")},
	}
	f.More = formFields{{Name: "replace_attached", Key: "promote.replace", Kind: checkField}}
	f.Do = func() error {
		return f.promote(repositoryName(strings.Trim(v.form("project"), "/")+"/"+v.form("name")), "promote.copied")
	}
	return f.page(), nil
}

// writableProjects suggests projects to which the visitor may push, and whose names contain the URL parameter project.
func (c *Console) writableProjects(v *visit) (names []string) {
	req := &adminv1.ListProjectsRequest{PageSize: listRows, Search: v.query("project")}
	res, _ := invoke(v, c.api.Browse.ListProjects, req) // the form works without suggestions
	for _, p := range res.GetProjects() {
		if verbs(p.GetVerbs()).Has(string(policy.Push)) {
			names = append(names, p.GetName())
		}
	}
	return names
}

// promote sets the tag in a repository. It overwrites another image only if the visitor has confirmed that tag and that image.
func (f *promotionForm) promote(to repositoryName, doneKey string) error {
	v, tag := f.v, f.v.form("tag")
	target := to.Name() + ":" + tag
	req := &adminv1.PromoteRequest{
		From: f.from.Name(), Reference: f.digest, Repository: to.Name(), Tag: tag,
		ReplaceAttached: v.form("replace_attached") != "", Preview: true,
	}
	// The preview finds an existing tag without a rejected call, which the audit log would record.
	res, err := invoke(v, v.console.api.Care.Promote, req)
	if err != nil {
		return err
	}
	before := res.GetBefore()
	if existing := target + "@" + before; before != "" && before != f.digest && v.form("overwrite") != existing {
		f.Fields = append(f.Fields, formField{Name: "overwrite", Key: "promote.overwrite", Kind: checksField, Choices: []string{existing}})
		return newConsoleError(http.StatusUnprocessableEntity, "promote.exists", target)
	}
	req.Preview, req.Overwrite = false, &before
	res, err = invoke(v, v.console.api.Care.Promote, req)
	if err != nil {
		return err
	}
	return v.doneWith(to.ImageURL(tag), res.GetWarnings(), doneKey, target)
}
