package internal

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/skip"
)

var (
	fencedCode  = regexp.MustCompile("(?ms)^```.*?^```")
	inlineCode  = regexp.MustCompile("`[^`\n]*`")
	linkTarget  = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	headingLine = regexp.MustCompile(`(?m)^#+ (.+)$`)
	notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
)

// Every relative link in a Markdown file leads to a file, and to a heading there if it has an anchor.
func TestMarkdownLinks(t *testing.T) {
	skip.UnderRace(t)
	checked := 0
	err := filepath.WalkDir("..", func(page string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && slices.Contains([]string{".git", "bin", "dist"}, d.Name()) {
			return filepath.SkipDir
		}
		if filepath.Ext(page) != ".md" {
			return nil
		}
		text, err := prose(page)
		for _, m := range linkTarget.FindAllStringSubmatch(inlineCode.ReplaceAllString(text, ""), -1) {
			if strings.Contains(m[1], ":") { // an absolute URL
				continue
			}
			checked++
			if err := resolveLink(page, m[1]); err != nil {
				t.Errorf("%s: link to %s: %v", page, m[1], err)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if checked < 100 {
		t.Errorf("found only %d links", checked)
	}
}

// resolveLink returns an error if a relative link on a page has no target.
func resolveLink(page, link string) error {
	file, anchor, _ := strings.Cut(link, "#")
	if file != "" {
		page = filepath.Join(filepath.Dir(page), file)
	}
	if anchor == "" {
		_, err := os.Stat(page)
		return err
	}
	text, err := prose(page)
	if err != nil {
		return err
	}
	for _, m := range headingLine.FindAllStringSubmatch(text, -1) {
		// GitHub's rule: lower case, no punctuation, hyphens for spaces.
		if anchor == strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") {
			return nil
		}
	}
	return fmt.Errorf("%s has no such heading", page)
}

// prose returns a Markdown file without its code blocks.
func prose(page string) (string, error) {
	text, err := os.ReadFile(page)
	return fencedCode.ReplaceAllString(string(text), ""), err
}
