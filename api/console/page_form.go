package console

import (
	"cmp"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Names of the controls that every inputForm may have.
const (
	formIDField  = "form"
	seenField    = "seen"
	previewField = "preview"
	confirmField = "confirm"
)

// Kinds of form controls. The default is a line of text.
const (
	numberField = "number"
	// secretField never shows its value, even after a rejection.
	secretField = "secret"
	areaField   = "area"
	selectField = "select"
	checkField  = "check"
	// checksField has a checkbox for each choice. Its Value lists the checked choices, separated by spaces.
	checksField = "checks"
	hiddenField = "hidden"
	dateField   = "date"
	// passwordField and codeField ask for the visitor's own credentials, and never show their values either.
	passwordField = "password"
	codeField     = "code"
	// usernameField is invisible. Password managers use it to select the account.
	usernameField = "username"
)

// formField is a form control. Key is the translation key of its label, and Key+".hint" that of an optional hint.
type formField struct {
	Name, Key, Value string
	Kind             string
	Required         bool
	// Discarded marks an optional secretField whose submitted value was not saved. The browser then requires the field,
	// because an empty field would keep the old secret.
	Discarded bool
	// Choices are the values of a select. The translation key of each is ChoiceKey followed by the value, or by "any" for
	// the empty value. Without a ChoiceKey, the values are shown as they are.
	Choices   []string
	ChoiceKey string
	// Completes offers the Choices as suggestions for a line of text. While the user types, the script takes new Choices from the
	// same page, which it requests with this field and the form's selects as URL parameters.
	Completes bool
	// Form is the ID of the enclosing form, which sets it. It keeps the IDs of controls unique within a page.
	Form string
}

// IsChecked reports whether a choice of a checksField is checked.
func (f formField) IsChecked(choice string) bool {
	return slices.Contains(strings.Fields(f.Value), choice)
}

type formFields []formField

// HasValues reports whether any field has a value, in which case the group must not be collapsed.
func (fields formFields) HasValues() bool {
	return slices.ContainsFunc(fields, func(f formField) bool { return f.Value != "" })
}

// fill replaces the fields' values with those in form.
func (fields formFields) fill(form url.Values) formFields {
	for i, f := range fields {
		fields[i].Value = strings.Join(form[f.Name], " ")
		fields[i].Discarded = f.Kind == secretField && !f.Required && fields[i].Value != ""
	}
	return fields
}

func (fields formFields) in(form string) formFields {
	for i := range fields {
		fields[i].Form = form
	}
	return fields
}

// checked returns the Value of a checkField.
func checked(on bool) string {
	if on {
		return "on"
	}
	return ""
}

// inputForm is a form that is submitted to the page that shows it. The page is built again before Do runs, so Do can use
// the state that the builder has read.
type inputForm struct {
	// ID is the ID of the submit button, and Key the translation key of its label.
	ID, Key string
	// Fields hold the initial values. More are collapsed unless one has a value.
	Fields, More formFields
	// Seen is an optional fingerprint of the state that the form shows. If it has changed when the form is submitted, Do
	// does not run.
	Seen string
	// Danger marks a destructive form. If Confirm is set, the visitor must type it.
	Danger  bool
	Confirm string
	// Operation marks a form that changes no setting, so that it stays available for a managed object.
	Operation bool
	// Action is the URL of the handler, for a form that another route handles. Such a form has no Do.
	Action string
	// Cancel is the URL of an optional Cancel button.
	Cancel string
	// Preview adds a button with the ID ID-preview, which shows the returned element above the form.
	Preview func() (element, error)
	// Do makes the change and responds, usually with visit.done. If it returns an error, the page is shown again with the
	// error and the visitor's input.
	Do func() error

	// Problem and Previewed are the results of a submission.
	Problem   *problem
	Previewed element
}

func (f *inputForm) html(l *language) (template.HTML, error) {
	f.Fields, f.More = f.Fields.in(f.ID), f.More.in(f.ID)
	return l.part("form", f)
}

// run handles a submission of the form.
func (f *inputForm) run(v *visit) (responded bool, err error) {
	switch {
	case f.isOutdated(v):
		return false, newConsoleError(http.StatusConflict, "frame.form.changed")
	case f.Preview != nil && v.form(previewField) != "":
		f.Previewed, err = f.Preview()
		return false, err
	case v.form(confirmField) != f.Confirm:
		return false, badRequest("act.type", f.Confirm)
	}
	err = f.Do()
	return err == nil, err
}

func (f *inputForm) isOutdated(v *visit) bool { return v.form(seenField) != f.Seen }

// keepInput fills the form with the submitted values. An outdated form keeps the current values instead, because saving it again
// would revert the other change. The fields of a destructive form are options, not stored values.
func (f *inputForm) keepInput(v *visit) {
	if f.isOutdated(v) && !f.Danger {
		f.Previewed = f.unsavedTexts(v)
		return
	}
	f.Fields.fill(v.r.PostForm)
	f.More.fill(v.r.PostForm)
}

// unsavedTexts shows the submitted text areas, so that a long text need not be written again.
func (f *inputForm) unsavedTexts(v *visit) element {
	var texts group
	for _, field := range slices.Concat(f.Fields, f.More) {
		field.Value = v.formText(field.Name)
		if field.Kind == areaField && field.Value != "" {
			texts = append(texts, partOf("unsaved", field))
		}
	}
	return when(len(texts) > 0, texts)
}

// withReview adds a preview to the form. If the preview returns a fingerprint of warnings, Do runs only after the visitor has seen
// them. Each submission calls preview once, before Do.
func (f *inputForm) withReview(v *visit, preview func() (shown element, warned string, err error)) *inputForm {
	f.Fields = append(f.Fields, formField{Name: reviewedField, Kind: hiddenField})
	apply, reviewed := f.Do, false
	f.Preview = func() (element, error) {
		shown, warned, err := preview()
		if err != nil {
			return nil, err
		}
		reviewed = warned == "" || warned == v.form(reviewedField)
		v.r.PostForm.Set(reviewedField, warned)
		return shown, nil
	}
	f.Do = func() error {
		shown, err := f.Preview()
		if err != nil {
			return err
		}
		if !reviewed {
			f.Previewed = shown
			return newConsoleError(http.StatusUnprocessableEntity, "admin.review")
		}
		return apply()
	}
	return f
}

// controlOfField has the form controls whose names differ from those of the API's fields.
var controlOfField = map[string]string{"headers": "header", "requests_per_second": "requests", "bytes_per_second": "bandwidth"}

// labelsOf returns the labels of the visible controls that set fields of the API, separated by commas.
func (f *inputForm) labelsOf(v *visit, fields []string) string {
	var labels []string
	for _, control := range slices.Concat(f.Fields, f.More) {
		sets := func(name string) bool { return cmp.Or(controlOfField[name], name) == control.Name }
		if control.Kind != hiddenField && slices.ContainsFunc(fields, sets) {
			labels = append(labels, v.text(control.Key))
		}
	}
	return strings.Join(labels, ", ")
}

// formsIn returns the forms among the elements, including those in sections and groups.
func formsIn(elements []element) (all []*inputForm) {
	for _, e := range elements {
		switch e := e.(type) {
		case *inputForm:
			all = append(all, e)
		case section:
			all = append(all, formsIn(e.Body)...)
		case group:
			all = append(all, formsIn(e)...)
		}
	}
	return all
}

// confirmation returns a page that asks before a destructive action. The consequences are shown above the form.
func confirmation(title string, f *inputForm, consequences ...element) *page {
	f.Danger = true
	return &page{Title: title, Body: append(consequences, f)}
}

// filters returns a row of fields that are submitted as URL parameters of the current page. The ID of its button is id,
// and key is the translation key of the button's label.
func (v *visit) filters(id, key string, fields ...formField) element {
	return partOf("filters", struct {
		ID, Key, Action string
		Fields          formFields
	}{id, key, v.r.URL.EscapedPath(), formFields(fields).fill(v.r.URL.Query()).in(id)})
}

// formText returns a submitted areaField with Unix line endings.
func (v *visit) formText(name string) string {
	return strings.ReplaceAll(strings.TrimPrefix(v.form(name), "\uFEFF"), "\r\n", "\n")
}

// formList returns the words of a submitted field, or the checked choices of a checksField.
func (v *visit) formList(name string) []string {
	return splitList(cleanInput(strings.Join(v.r.PostForm[name], " ")))
}

// Rows returns the height of an areaField, which grows with its value.
func (f formField) Rows() int { return min(max(strings.Count(f.Value, "\n")+2, 6), 28) }
