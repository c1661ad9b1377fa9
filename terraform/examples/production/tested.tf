# Warns of provider versions that the modules are not tested with. See ../../README.md.
locals {
  tested_providers = { aws = "6.46.0", random = "3.9.0" }

  # Terraform has no expression for a provider's version. A lock file that cannot be read gives no warning.
  locked_providers = try({
    for match in regexall("provider \"[^\"]*/hashicorp/(\\w+)\" {\\s+version\\s*= \"([^\"]+)\"", file("${path.root}/.terraform.lock.hcl")) : match[0] => match[1]
  }, {})

  untested_providers = [
    for name, tested in local.tested_providers : "${name} ${local.locked_providers[name]} (tested: ${tested})"
    if lookup(local.locked_providers, name, tested) != tested
  ]
}

check "tested_providers" {
  assert {
    condition     = length(local.untested_providers) == 0
    error_message = "Ursula's modules are not tested with these providers: ${join(", ", local.untested_providers)}. Read the plan with care, or select the tested versions as \"Provider versions\" in terraform/README.md describes."
  }
}
