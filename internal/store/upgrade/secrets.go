package upgrade

// upgradeSecrets converts the stored passwords.
func upgradeSecrets(values map[string][]byte) error {
	return nil
}
