// Package browser drives headless Chromium for tests and pictures of the page.
//
// It speaks the DevTools protocol over a pipe, so the browser can run in any network namespace and opens no port. A Tab fails its test
// if the page logs an error or a warning, throws, violates its content security policy, opens a dialog, or requests another origin.
//
// Only the test's goroutine may use a Tab.
package browser
