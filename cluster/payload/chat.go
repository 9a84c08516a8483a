package payload

import (
	"cmp"
	"fmt"
	"strings"
	"unicode"
)

// The formats of chat services. People read their messages, so they can express every action.
const (
	Slack = "slack"
	Teams = "teams"
)

const (
	// Limits of a title and of a line, in characters. Slack accepts 150 in a header block.
	maxTitle, maxLine = 100, 450
	// maxText limits all lines together, in bytes with Slack's escapes. Slack accepts 3,000 characters in a section block. Even
	// with JSON escapes, the message then stays below the 28 KB that Teams accepts.
	maxText = 2900
)

const renamed = "repository.rename"

var (
	chatTitles = map[string]string{
		"tag.push": "Tag pushed", "tag.delete": "Tag deleted",
		"manifest.push": "Manifest pushed", "manifest.delete": "Manifest deleted", "manifest.pull": "Manifest pulled",
		"blob.push": "Blob pushed", "blob.mount": "Blob mounted", "blob.delete": "Blob deleted", "blob.pull": "Blob pulled",
		"repository.create": "Repository created", "repository.delete": "Repository deleted", "repository.restore": "Repository restored",
		renamed: "Repository renamed", ScanComplete: "Scan completed",

		NewFindings: "New vulnerabilities", "anomaly.alert": "Anomaly alert", Test: "Test message from Pontoon",
	}
	// slackEscaper escapes the characters that start mentions and links.
	slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")
)

// IsChat reports whether people read the messages of a format.
func IsChat(format string) bool { return format == Slack || format == Teams }

// chatText returns a message as a title and at least one line of plain text. The first line names the subject.
func chatText(m Message) (title string, lines []string) {
	all := []string{cmp.Or(strings.Trim(m.Registry+"/"+m.imageReference(), "/"), "Pontoon"), m.Summary}
	add := func(name, value string) {
		if value != "" {
			all = append(all, name+": "+value)
		}
	}
	if m.Tag != "" {
		add("Digest", m.Digest)
	}
	add("Previous digest", m.Before)
	if m.Action == renamed {
		add("Old name", m.From)
	} else {
		add("Mounted from", m.From)
	}
	if m.Anomaly != nil {
		all = append(all, evidenceLine(m.Anomaly.Evidence))
	}
	if m.Scan != nil {
		all = append(all, m.Scan.line())
	}
	add("User", m.User)
	add("Cause", m.extension().Cause)
	if m.Resent {
		add("Delayed since", m.Time.UTC().Format("2006-01-02 15:04 MST"))
	}
	if m.CatchUp {
		add("Note", "this is the tag's current digest, and earlier changes may be missing")
	}
	if f := m.Findings; f != nil {
		all = append(all, fmt.Sprintf("New vulnerabilities: %d (scanner: %s). The most severe:", f.Count, f.Scanner))
		for _, v := range f.Worst {
			fix := "no fix yet"
			if v.Fixed != "" {
				fix = "fixed in " + v.Fixed
			}
			all = append(all, fmt.Sprintf("%s (%s) in %s %s, %s", v.ID, v.Severity, v.Package, v.Version, fix))
		}
	}
	size := 0
	for _, line := range all {
		line = oneLine(line, maxLine)
		if line == "" {
			continue
		}
		size += len(slackEscaper.Replace(line)) + 1
		if size > maxText {
			lines = append(lines, "…")
			break
		}
		lines = append(lines, line)
	}
	return oneLine(cmp.Or(chatTitles[m.Action], "Event "+m.Action), maxTitle), lines
}

// evidenceLine returns the line with an alert's evidence command. A command that was shortened or otherwise changed would
// show other audit records, so such a command is replaced by the one that prints it.
func evidenceLine(command string) string {
	if line := "Evidence: " + command; line == oneLine(line, maxLine) && !strings.Contains(line, "{{") {
		return line
	}
	return "Evidence: pontoon anomaly list"
}

// oneLine replaces line breaks and other unprintable characters, and shortens s to at most n characters.
func oneLine(s string, n int) string {
	runes := []rune(strings.TrimSpace(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, s)))
	if len(runes) > n {
		runes = append(runes[:n-1], '…')
	}
	return string(runes)
}

// slackMessage returns the Block Kit message for an incoming webhook. Notifications show only the top-level text.
func slackMessage(m Message) any {
	title, lines := chatText(m)
	block := func(kind, text string) object {
		return object{"type": kind, "text": object{"type": "plain_text", "text": slackEscaper.Replace(text), "emoji": false}}
	}
	return object{
		"text": slackEscaper.Replace(title + ": " + lines[0]), "mrkdwn": false, "unfurl_links": false, "unfurl_media": false,
		"blocks": []object{block("header", title), block("section", strings.Join(lines, "\n"))},
	}
}

// teamsMessage returns the Adaptive Card for a Workflows webhook. It uses text runs, because text blocks and facts are Markdown.
func teamsMessage(m Message) any {
	title, lines := chatText(m)
	block := func(text, weight, spacing string) object {
		text = strings.ReplaceAll(text, "{{", "{ { ") // text runs evaluate {{DATE(…)}} and {{TIME(…)}}
		return object{"type": "RichTextBlock", "spacing": spacing, "inlines": []object{{"type": "TextRun", "text": text, "weight": weight}}}
	}
	body := []object{block(title, "bolder", "default")}
	for _, line := range lines {
		body = append(body, block(line, "default", "small"))
	}
	return object{"type": "message", "attachments": []object{{
		"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil,
		"content": object{
			"$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
			"type":    "AdaptiveCard",
			"version": "1.2",
			"body":    body,
		},
	}}}
}
