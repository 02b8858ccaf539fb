# The TLS mode. A new cluster gets "ca" unless its mode is named. A running cluster can change its mode only in steps,
# so the default must never apply to one that was created with another mode: bucket.tf checks that.

locals {
  # tls.mode in var.settings, or null. No other section has a key of that name. A comment does not count.
  mode_in_settings = try(lower(regex("(?m)^[ \\t]*[\"']?mode[\"']?[ \\t]*=[ \\t]*[\"']+(\\w+)", var.settings)[0]), null)
  tls_is_named     = var.tls != null || local.mode_in_settings != null

  # The mode that the module sets up. If var.settings has the mode, it has the whole section, and the module sets up none.
  tls           = coalesce(var.tls, local.mode_in_settings == null ? "ca" : "off")
  has_authority = contains([local.tls, var.tls_also], "ca")

  # The mode that the members run with.
  tls_mode = coalesce(local.mode_in_settings, local.tls)

  # The agents form no cluster without a mode, and TOML allows only one [tls] section. So "off" goes into that of var.settings.
  tls_section       = "(?m)^([ \\t]*\\[[ \\t]*[\"']?tls[\"']?[ \\t]*\\][ \\t]*(?:#[^\\n]*)?\\r?)$"
  settings_have_tls = can(regex(local.tls_section, var.settings))
  settings          = local.mode_in_settings != null ? local.settings_with_drain : replace(local.settings_with_drain, "/${local.tls_section}/", "$1\nmode = \"off\"")
}
