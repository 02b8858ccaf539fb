"""Handovers (`agent.model.handover`): what agents do meanwhile, and the steps of `adopt` and `release`."""
