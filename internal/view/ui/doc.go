// Package ui holds the page that shows the network in a browser.
//
// The page is plain HTML, CSS and JavaScript modules in the folder page, and needs no build step. Its data come from two streams:
// api.SurveyUpdate at survey/events and, while it shows applications, api.FlowsUpdate at flows/events.
//
//	main.js     draws after each update, key and change of the address
//	stream.js   follows a stream while the tab is visible
//	model.js    turns the survey into rows; links.js joins the two ends of a link
//	flows.js    turns flows into connections between services
//	route.js    keeps the view, the search and the sort order in the URL's fragment
//	views.js    the overview and the lists; details.js has the view of one thing
//	map.js      the map of hosts; drawing.js has what it shares with that of applications
//	apps.js     the view of applications; appsmap.js draws it
//	columns.js  what each table shows; table.js searches, sorts and pages it
//	format.js   numbers, times and states as text
//	dom.js      changes the document to match a view
//
// Names come from containers and other hosts. Only dom.js writes to the document, and it creates text nodes and never parses markup. The
// content security policy makes the browser enforce that.
//
// Serve is safe for concurrent use.
package ui
